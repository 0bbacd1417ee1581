FROM releases-kinto:common
COPY kinto.ini *.py /app/
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "wsgi:application"]
COPY packages $PACKAGES
