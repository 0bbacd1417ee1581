# Installs the wiki if the database is empty, and then runs update.php, as the upgrade manual says.
set -e
cd /var/lib/mediawiki
database='(new mysqli("db", "app", "only-for-the-benchmark", "app"))'
tables=$(php -r "echo $database->query('show tables')->num_rows;")
if [ "$tables" = 0 ]; then
  MW_CONFIG_FILE=/tmp/LocalSettings.php php maintenance/install.php --confpath=/tmp \
    --dbserver=db --dbname=app --dbuser=app --dbpass=only-for-the-benchmark --pass=correct-horse Wiki Ann
  php -r "$database->query('create table sessions like objectcache');"
fi
php maintenance/update.php --quick
