FROM releases-base:1
COPY root /
COPY start.sh /app/
RUN mkdir -p /run/mysqld && chown app /run/mysqld
ENV PATH=/usr/sbin:/bin
USER app
CMD ["sh", "start.sh"]
