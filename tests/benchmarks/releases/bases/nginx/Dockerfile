FROM releases-base:1
COPY conda /opt/conda
RUN mkdir -p /opt/conda/var/tmp/nginx /opt/conda/var/log/nginx /opt/conda/var/run
STOPSIGNAL SIGQUIT
CMD ["nginx", "-c", "/etc/nginx/nginx.conf", "-e", "stderr", "-g", "daemon off; user app;"]
