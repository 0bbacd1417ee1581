#!/bin/sh
set -e
mkdir -p /data/pids
rm -f /data/pids/server.pid
exec "$@"
