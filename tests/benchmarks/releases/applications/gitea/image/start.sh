set -e
if [ ! -f /data/custom/conf/app.ini ]; then
  mkdir -p /data/custom/conf
  cp app.ini /data/custom/conf/
  gitea migrate
  gitea admin user create --username=ann --password=correct-horse --email=ann@example.com --must-change-password=false
fi
exec gitea web
