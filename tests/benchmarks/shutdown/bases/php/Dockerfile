FROM releases-base:1
COPY root /
RUN mkdir -p /var/lib/nginx && chown app /var/lib/nginx
ENV PATH=/usr/sbin:/bin
