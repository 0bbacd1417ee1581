FROM releases-optuna:common
COPY *.py /app/
ENV STORAGE=postgresql://app@db/app
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "wsgi:application"]
COPY packages $PACKAGES
