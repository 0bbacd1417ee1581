FROM releases-base:1
COPY conda /opt/conda
COPY start.sh /app/
ENV POSTGRES_USER=app POSTGRES_DB=app PGDATA=/data/postgres
USER app
STOPSIGNAL SIGINT
CMD ["sh", "start.sh"]
