FROM shutdown-base:python
COPY app.py .
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
CMD ["python", "-m", "uvicorn", "app:app", "--host", "0.0.0.0", "--port", "8080", "--no-access-log", \
     "--timeout-graceful-shutdown", "8"]
