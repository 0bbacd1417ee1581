FROM releases-base:1
COPY root /
ENV PATH=/usr/sbin:/bin
