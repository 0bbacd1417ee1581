set -e
options="--no-defaults --datadir=/data/mariadb --skip-name-resolve --innodb-log-file-size=16M"
if [ ! -d /data/mariadb/mysql ]; then
  mariadb-install-db $options --force --basedir=/usr --auth-root-authentication-method=normal --skip-test-db
fi
cat >/tmp/init.sql <<END
CREATE DATABASE IF NOT EXISTS $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
END
exec mariadbd $options --init-file=/tmp/init.sql --character-set-server=utf8mb4 --innodb-flush-log-at-trx-commit=0
