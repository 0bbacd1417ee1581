FROM shutdown-base:python
COPY app.py .
USER app
CMD ["python", "-m", "granian", "--interface", "asginl", "--host", "0.0.0.0", "--port", "8080", "app:app"]
