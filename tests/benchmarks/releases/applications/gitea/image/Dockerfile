FROM releases-base:1
COPY conda /opt/conda
COPY app.ini start.sh /app/
ENV GITEA_WORK_DIR=/data USER=app
USER app
CMD ["sh", "start.sh"]
