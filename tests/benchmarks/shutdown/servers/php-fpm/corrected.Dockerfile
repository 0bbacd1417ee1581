FROM shutdown-base:php
COPY index.php nginx.conf php-fpm.conf ./
COPY corrected.start.sh start.sh
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
CMD ["sh", "start.sh"]
