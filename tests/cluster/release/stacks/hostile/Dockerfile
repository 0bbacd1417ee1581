FROM python:3.13-slim
COPY app.py /app/
WORKDIR /app
CMD ["python3", "app.py"]
