FROM shutdown-base:python
COPY app.py .
COPY corrected.launcher.py launcher.py
USER app
CMD ["python", "launcher.py"]
