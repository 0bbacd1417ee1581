FROM releases-base:1
COPY conda /opt/conda
ENV DENO_DIR=/tmp/deno DENO_NO_UPDATE_CHECK=1
