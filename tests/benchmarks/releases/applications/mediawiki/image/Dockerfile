FROM releases-php:8.2
COPY root /
COPY migrate.sh site.conf /app/
COPY LocalSettings.php /etc/mediawiki/
RUN mkdir -p /var/cache/mediawiki && chown app /var/cache/mediawiki
USER app
