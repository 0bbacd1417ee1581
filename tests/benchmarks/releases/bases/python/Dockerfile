FROM releases-base:1
COPY conda /opt/conda
RUN python -m compileall -qq /opt/conda/lib/python3.11 || true
ENV PYTHONPATH=/app PYTHONUNBUFFERED=1 PACKAGES=/opt/conda/lib/python3.11/site-packages
