FROM shutdown-base:python
COPY app.py .
COPY launcher.py .
USER app
CMD ["python", "launcher.py"]
