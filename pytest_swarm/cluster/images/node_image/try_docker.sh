#!/bin/bash
# Starts the Docker Engine as a node does, and runs a container on it. Prints the versions, or else what failed.
set -u
readonly start_seconds=60 run_seconds=60

fail() {
  echo "$1"
  exit 1
}

for program in /usr/local/bin/*; do
  missing=$(ldd "$program" 2>&1 | grep -m 1 -o '[^[:space:]].*not found') \
    && fail "${program##*/} needs a library that the nodes' Debian lacks ($missing); use statically linked programs"
done

# Not with curl: the host's AppArmor may have a profile for that program, which denies Docker's socket.
engine_responds() {
  timeout 5 python3 -ISc '
import socket
engine = socket.socket(socket.AF_UNIX)
engine.connect("/var/run/docker.sock")
engine.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
assert b" 200 " in engine.makefile("rb").readline()' 2>/dev/null
}

SWARM_ENGINE=docker node-entrypoint >/tmp/node.log 2>&1 &
until engine_responds; do
  ended=$(grep -m 1 -o '[a-z]* ended with status [0-9]*' /tmp/node.log)
  if [ -n "$ended" ] || ((SECONDS > start_seconds)); then
    # Both daemons log their progress to this file, in lines that start with the time.
    reason=$(grep -v -e '^time=' -e '^$' /var/log/dockerd.log | head -n 1)
    reason=${reason:-$(tail -n 1 /var/log/dockerd.log)}
    fail "${ended:-dockerd did not respond in $start_seconds s} (${reason:-no message}); fix it, or use another build"
  fi
  sleep 0.1
done

run_container() {
  tar --create --directory /usr/bin tini-static | timeout "$run_seconds" docker import - trial >/dev/null \
    && timeout "$run_seconds" docker run --rm --network none trial /tini-static --version
}
if ! run_container >/tmp/run.log 2>&1; then
  reason=$(head -n 1 /tmp/run.log)
  fail "no container starts (${reason:-no message}); use the containerd and runc of the same Docker release"
fi

version_of() { "$1" --version | grep -m 1 -o ' v\?[0-9][^ ,]*' | head -n 1 | tr -d ' '; }
echo "Docker $(version_of dockerd), containerd $(version_of containerd) and runc $(version_of runc)"
