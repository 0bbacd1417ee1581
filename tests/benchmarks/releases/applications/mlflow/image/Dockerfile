FROM releases-mlflow:common
COPY migrate.py /app/
ENV MLFLOW_BACKEND_STORE_URI=postgresql://app@db/app GIT_PYTHON_REFRESH=quiet
CMD ["python", "-m", "mlflow", "server", "--host=0.0.0.0", "--port=8000", "--workers=1", "--gunicorn-opts=--threads=4"]
COPY packages $PACKAGES
