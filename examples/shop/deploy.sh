#!/bin/sh
# Deploys a release on 127.0.0.1, without Docker: ./deploy.sh [1|2|3|stop], by default 3. `stop` deletes the data.
# It stops the old server before it starts the new one, so `swarm-rollout watch` reports lost requests.
set -eu
cd "$(dirname "$0")"
export RELEASE="${1:-3}" HOST=127.0.0.1 PORT="${PORT:-8080}" DATABASE="$PWD/.deployed/shop.db"
app=$PWD/.deployed/app

fail() { echo "deploy.sh: $*" >&2; exit 1; }
is_running() { ps -ww -o args= -p "$(cat ".deployed/$1.pid" 2>/dev/null)" 2>/dev/null | grep -qF "$app/$1.py"; }
is_stopped() { ! is_running "$1"; }
wait_until() { for _ in $(seq 100); do "$@" && return; sleep 0.1; done; return 1; }

[ "$RELEASE" = stop ] || [ -d "releases/$RELEASE" ] || fail "there is no release $RELEASE: pass 1, 2, 3 or stop"
for service in web worker; do
  is_stopped $service || kill "$(cat .deployed/$service.pid)"
  wait_until is_stopped $service || fail "$service did not stop: see .deployed/$service.log"
done
[ "$RELEASE" != stop ] || exec rm -rf .deployed

rm -rf "$app" .deployed/*.log && mkdir -p "$app" && cp -R app/. "releases/$RELEASE/." "$app"
python3 "$app/migrate.py"
for service in web worker; do
  nohup python3 "$app/$service.py" >.deployed/$service.log 2>&1 </dev/null &
  echo $! >.deployed/$service.pid
done
wait_until grep -qs ^listening .deployed/web.log || fail "web did not start: $(tail -n 1 .deployed/web.log)"
echo "release $RELEASE is at http://$HOST:$PORT/"
