FROM incidents-packages:1
COPY *.py /app/
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "--keep-alive=0", "main:app"]
