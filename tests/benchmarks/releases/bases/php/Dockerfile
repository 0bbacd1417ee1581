FROM releases-base:1
COPY root /
COPY apache.conf /app/
COPY php.ini /etc/php/
RUN ln -s php8.2 /usr/bin/php
ENV PHPRC=/etc/php
# Apache's graceful shutdown
STOPSIGNAL SIGWINCH
CMD ["/usr/sbin/apache2", "-f", "/app/apache.conf", "-DFOREGROUND"]
