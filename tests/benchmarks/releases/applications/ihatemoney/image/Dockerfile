FROM releases-ihatemoney:common
COPY settings.py wsgi.py /app/
ENV IHATEMONEY_SETTINGS_FILE_PATH=/app/settings.py
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "--preload", "wsgi:application"]
COPY packages $PACKAGES
