FROM releases-base:1
COPY conda /opt/conda
ENV PATH=/opt/conda/lib/jvm/bin:/bin
