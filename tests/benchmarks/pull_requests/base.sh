#!/bin/bash
# base.sh NAME DEBIAN IMAGE: build a base image from the packages that are unpacked in the folder DEBIAN. Needs root.
# It gets only its program, that program's libraries, dash and busybox: every run copies the image into a node.
set -euo pipefail
name=$1 debian=$2 image=$3
root=$(mktemp -d); trap 'rm -rf "$root"' EXIT; chmod 755 "$root"

begin() {  # PATTERN...: fill the root with these paths and the libraries that they need
  mkdir -p "$root"/{etc,tmp,run,root,usr/{bin,lib,lib64,local/bin}}; chmod 1777 "$root/tmp"
  ln -s usr/{bin,lib,lib64} "$root"
  (cd "$debian"; cp -a --parents usr/bin/{busybox,dash} usr/lib/*/lib{pthread.so.0,dl.so.2,rt.so.1,resolv.so.2,gcc_s.so.1} $* "$root")
  loader=$(cd "$debian"; echo usr/lib/*/ld-linux*)
  (cd "$root"; find . -type f \( -perm -100 -o -name '*.so' \)) | while read -r file; do
    chroot "$debian" "/$loader" --list "${file#.}" 2>/dev/null | grep -oE '/[^ ]+' || true
  done | sort -u | while read -r library; do
    mkdir -p "$root${library%/*}"; chroot "$debian" /bin/busybox cat "$library" >"$root$library"; chmod 755 "$root$library"
  done
  ln -s dash "$root/bin/sh"
  for tool in $(chroot "$root" /bin/busybox --list); do [ -e "$root/bin/$tool" ] || ln -s busybox "$root/bin/$tool"; done
  printf 'root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n' >"$root/etc/passwd"
  printf 'root:x:0:\npostgres:x:999:\nnogroup:x:65534:\n' >"$root/etc/group"
}

finish() {  # INSTRUCTION...
  # `docker import` cannot set STOPSIGNAL, so a build adds the instructions.
  tar -C "$root" -c . | docker import -c 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin:/usr/lib/postgresql/15/bin' - "$image-files"
  printf '%s\n' "FROM $image-files" "$@" | docker build -q -t "$image" -
  docker rmi "$image-files"
}

begin_ruby() {  # PATTERN...: as begin, with Ruby, Puma, Rake and the gems
  begin usr/bin/{ruby,ruby3.1,puma,rake} usr/lib/ruby 'usr/lib/*/ruby' 'usr/lib/*/rubygems-integration' \
    usr/share/rubygems-integration usr/share/zoneinfo/{UTC,Etc,iso3166.tab,zone1970.tab} "$@"
}

add_www_data() {
  echo www-data:x:33:33::/var/www:/bin/sh >>"$root/etc/passwd"
  echo www-data:x:33: >>"$root/etc/group"
}

case $name in
nginx)
  begin usr/sbin/nginx etc/nginx/{mime.types,fastcgi_params}
  add_www_data
  mkdir -p "$root"/{etc/nginx/conf.d,var/{lib,log}/nginx}
  # As in Docker's official image. A stack adds a server to conf.d, or replaces the whole file.
  ln -s /dev/stdout "$root/var/log/nginx/access.log"
  ln -s /dev/stderr "$root/var/log/nginx/error.log"
  cat >"$root/etc/nginx/nginx.conf" <<'END'
user www-data;
worker_processes auto;
error_log /var/log/nginx/error.log notice;
pid /run/nginx.pid;
events { worker_connections 1024; }
http {
    include /etc/nginx/mime.types;
    default_type application/octet-stream;
    access_log /var/log/nginx/access.log;
    sendfile on;
    keepalive_timeout 65;
    include /etc/nginx/conf.d/*.conf;
}
END
  finish 'STOPSIGNAL SIGQUIT' 'EXPOSE 80' 'CMD ["nginx", "-g", "daemon off;"]'
  ;;
caddy)
  begin usr/bin/caddy
  finish 'ENV XDG_CONFIG_HOME=/config XDG_DATA_HOME=/data' 'EXPOSE 80' \
    'CMD ["caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"]'
  ;;
haproxy)
  begin usr/sbin/haproxy
  finish 'USER nobody' 'STOPSIGNAL SIGUSR1' 'CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'
  ;;
redis)
  begin usr/bin/redis-{server,check-rdb,cli}
  finish 'WORKDIR /data' 'EXPOSE 6379' 'CMD ["redis-server", "--protected-mode", "no"]'
  ;;
nats)
  begin usr/sbin/nats-server
  finish 'EXPOSE 4222' 'CMD ["nats-server", "--jetstream", "--store_dir", "/data"]'
  ;;
mosquitto)
  begin usr/sbin/mosquitto
  printf '%s\n' 'listener 1883' 'allow_anonymous true' >"$root/etc/mosquitto.conf"
  finish 'USER nobody' 'EXPOSE 1883' 'CMD ["mosquitto", "-c", "/etc/mosquitto.conf"]'
  ;;
memcached)
  begin usr/bin/memcached
  finish 'USER nobody' 'EXPOSE 11211' 'CMD ["memcached"]'
  ;;
postgres)
  begin usr/lib/postgresql/15/bin/{postgres,initdb,psql,pg_isready,pg_dump} \
    usr/lib/postgresql/15/lib/{plpgsql,dict_snowball}.so usr/share/postgresql/15 usr/share/zoneinfo/{UTC,Etc}
  rm -rf "$root"/usr/share/postgresql/15/man
  find "$root"/usr/share/postgresql/15/extension -type f ! -name 'plpgsql*' -delete
  install -d -o 999 -g 999 -m 700 "$root"/var/lib/postgresql/data; install -d -o 999 "$root"/var/run/postgresql
  cat >"$root/usr/local/bin/docker-entrypoint.sh" <<'END'
#!/bin/sh
set -e
if [ ! -f "$PGDATA/PG_VERSION" ]; then
  initdb -U "$POSTGRES_USER" -A trust -E UTF8 --locale=C --no-sync
  echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
  printf "listen_addresses='*'\nfsync=off\njit=off\n" >>"$PGDATA/postgresql.conf"
  echo "create database $POSTGRES_DB" | postgres --single postgres
fi
exec "$@"
END
  chmod +x "$root/usr/local/bin/docker-entrypoint.sh"
  finish 'ENV PGDATA=/var/lib/postgresql/data' 'USER postgres' 'STOPSIGNAL SIGINT' 'EXPOSE 5432' \
    'ENTRYPOINT ["docker-entrypoint.sh"]' 'CMD ["postgres"]'
  ;;
mariadb)
  begin usr/sbin/mariadbd usr/bin/{mariadb,mariadb-admin,mariadb-dump,mariadb-install-db,my_print_defaults} \
    usr/share/mysql/{english,charsets,'*.sql'}
  sed -i s/^postgres:/mysql:/ "$root"/etc/{passwd,group}
  install -d -o 999 -g 999 "$root"/{var/lib/mysql,run/mysqld}; mkdir -p "$root"/{etc/mysql,usr/lib/mysql/plugin}
  printf '%s\n' '[client-server]' socket=/run/mysqld/mysqld.sock '[mariadbd]' skip-name-resolve character-set-server=utf8mb4 \
    innodb_use_native_aio=0 innodb_log_file_size=8M innodb_flush_log_at_trx_commit=0 >"$root/etc/mysql/my.cnf"
  cat >"$root/usr/local/bin/docker-entrypoint.sh" <<'END'
#!/bin/sh
set -e
if [ "$1" = mariadbd ] && [ ! -d /var/lib/mysql/mysql ]; then
  mariadb-install-db --datadir=/var/lib/mysql --force --skip-name-resolve --skip-test-db --auth-root-authentication-method=normal >/dev/null
  mariadbd --bootstrap <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$MARIADB_ROOT_PASSWORD' WITH GRANT OPTION;
ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';
DROP USER IF EXISTS root@'127.0.0.1', root@'::1';
SQL
fi
exec "$@"
END
  chmod +x "$root/usr/local/bin/docker-entrypoint.sh"
  finish 'USER mysql' 'VOLUME /var/lib/mysql' 'EXPOSE 3306' 'ENTRYPOINT ["docker-entrypoint.sh"]' 'CMD ["mariadbd"]'
  ;;
python)
  begin usr/bin/python3 usr/bin/python3.11 usr/lib/python3.11 usr/share/zoneinfo/{UTC,Etc}
  site=$root/usr/local/lib/python3.11/dist-packages; mkdir -p "${site%/*}"; cp -a "$debian/pip" "$site"
  for tool in $(ls "$site/bin"); do
    sed '1c#!/usr/bin/python3' "$site/bin/$tool" >"$root/usr/local/bin/$tool"; chmod +x "$root/usr/local/bin/$tool"
  done
  rm -rf "$site"/{bin,tzdata,prompt_toolkit/contrib} "$root"/usr/lib/python3.11/{test,pydoc_data,sitecustomize.py} \
    "$site"/django/{db/backends/{oracle,mysql},contrib/{gis,admin,admindocs},contrib/*/locale,conf/locale/*/}
  chroot "$root" /usr/bin/python3 -m compileall -qq -b /usr/lib/python3.11 /usr/local/lib || true
  find "$root/usr" \( -name '*.py' -o -name __pycache__ \) -prune -exec rm -rf {} +  # half as many files
  finish 'ENV PYTHONUNBUFFERED=1 PYTHONUTF8=1' 'WORKDIR /app'
  ;;
ruby)
  begin_ruby usr/bin/sidekiq
  rm -rf "$root"/usr/lib/ruby/{3.1.0/{bundler,irb,rdoc,reline,rubygems,rubygems.rb},vendor_ruby/rubygems/commands} \
    "$root"/usr/lib/ruby/gems/3.1.0/{gems,specifications}/{debug,net-imap,rake,rbs,rexml,rss,test-unit,typeprof}-* \
    "$root"/usr/share/rubygems-integration/all/{gems,specifications}/{concurrent-ruby-edge,webrick,xmlrpc}-* \
    "$root"/usr/share/rubygems-integration/all/gems/{sidekiq-*/web,activerecord-*/lib/rails}
  finish 'ENV LANG=C.UTF-8 RUBYOPT=-Eutf-8' 'WORKDIR /app'
  ;;
rails)
  begin_ruby usr/share/zoneinfo/zone.tab 'usr/lib/*/libgcc_s.so.1'
  rm -rf "$root"/usr/lib/ruby/3.1.0/{bundler,irb,rdoc} "$root"/usr/lib/ruby/gems/3.1.0/{gems,specifications}/{debug,rbs,typeprof}-*
  find "$root"/usr/share/rubygems-integration/all/gems/railties-*/lib/rails/generators -name templates -prune -exec rm -rf {} +
  finish 'ENV LANG=C.UTF-8 RUBYOPT=-Eutf-8' 'WORKDIR /app'
  ;;
php)
  extensions=(mysqlnd pdo pdo_mysql igbinary redis mbstring ctype fileinfo iconv intl posix tokenizer xml dom)
  begin usr/bin/{php8.2,cgi-fcgi} usr/sbin/php-fpm8.2 usr/share/php usr/share/zoneinfo/{UTC,Etc,zone.tab,tzdata.zi} \
    $(printf 'usr/lib/php/2*/%s.so ' opcache "${extensions[@]}")
  add_www_data
  ln -s php8.2 "$root/usr/bin/php"
  ln -s php-fpm8.2 "$root/usr/sbin/php-fpm"
  settings=$root/etc/php/8.2
  mkdir -p "$settings"/{conf.d,cli,fpm/pool.d} "$root/var/www/html"
  ln -s ../conf.d "$settings/cli"
  ln -s ../conf.d "$settings/fpm"
  printf '%s\n' zend_extension=opcache "${extensions[@]/#/extension=}" >"$settings/conf.d/10-extensions.ini"
  # The pool, the logs and the stop signal are those of Docker's official image.
  cat >"$settings/fpm/php-fpm.conf" <<'END'
[global]
error_log = /proc/self/fd/2
log_limit = 8192
daemonize = no
[www]
user = www-data
group = www-data
listen = 9000
pm = dynamic
pm.max_children = 5
pm.start_servers = 2
pm.min_spare_servers = 1
pm.max_spare_servers = 3
access.log = /proc/self/fd/2
clear_env = no
catch_workers_output = yes
decorate_workers_output = no
include = /etc/php/8.2/fpm/pool.d/*.conf
END
  finish 'WORKDIR /var/www/html' 'STOPSIGNAL SIGQUIT' 'EXPOSE 9000' 'CMD ["php-fpm"]'
  ;;
node)
  begin usr/bin/node
  mkdir -p "$root/data/files"
  # Only the packages that the application loads, and those that Debian's node needs itself.
  chroot "$debian" /usr/bin/node -e '
    ["express", "pg", "redis", "winston", "cookie", "cookie-signature"].forEach(require);
    const { format, transports } = require("winston");
    require("express").json(); format.combine(format.timestamp(), format.json()); new transports.Console();
    console.log(Object.keys(require.cache).join("\n"))' | sed -E 's,^/(.*/nodejs/(@[^/]+/)?[^/]+).*,\1,' | sort -u |
    (cd "$debian"; xargs cp -aL --parents -t "$root" usr/share/nodejs/{acorn,acorn-walk,cjs-module-lexer,undici})
  find "$root/usr" -type f \( -name '*.ts' -o -name '*.map' -o -name '*.md' \) -delete
  finish 'WORKDIR /app'
  ;;
rabbitmq)
  begin usr/bin/{erl,escript,epmd} usr/lib/{erlang,rabbitmq}
  rm -rf "$root"/usr/lib/rabbitmq/lib/*/escript/rabbitmq-{plugins,queues,streams,tanzu,upgrade}
  mkdir -p "$root"/{etc,var/lib,var/log}/rabbitmq
  printf 'loopback_users = none\nlog.console = true\n' >"$root/etc/rabbitmq/rabbitmq.conf"
  finish 'ENV PATH=/usr/lib/rabbitmq/bin:$PATH HOME=/root LANG=C.UTF-8 ERL_FLAGS=+fnu RABBITMQ_NODENAME=rabbit@localhost' \
    'EXPOSE 5672' 'CMD ["rabbitmq-server"]'
  ;;
esac
