FROM releases-php:8.2
COPY root /
COPY migrate.php site.conf /app/
COPY config-default.php /etc/wordpress/
COPY no-mail.php /var/lib/wordpress/wp-content/mu-plugins/
RUN rm -rf /var/lib/wordpress/wp-content/uploads && ln -s /data /var/lib/wordpress/wp-content/uploads
USER app
