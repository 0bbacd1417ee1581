php-fpm8.2 --force-stderr --fpm-config /app/php-fpm.conf &
php=$!
nginx -e stderr -c /app/nginx.conf &
nginx=$!

stop() {
  kill -QUIT $nginx
  wait $nginx
  kill -QUIT $php
  wait $php
}

trap stop TERM INT
wait
