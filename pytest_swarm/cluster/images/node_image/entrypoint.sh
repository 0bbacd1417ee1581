#!/bin/bash
# PID 1 of a node: prepares the container for Docker in Docker, then supervises `dockerd` and `swarmd`. Each restarts
# independently after a crash, and tasks keep running. Kernel settings are left to `swarmd`, as on any other machine.
#
#   SWARM_ENGINE=orchestrator  (default) `swarmd` listens on SWARM_SOCKET, the inner engine on SWARM_ENGINE_SOCKET
#   SWARM_ENGINE=docker        only the engine runs, on SWARM_SOCKET: Docker's swarm mode, the baseline for comparisons
#   SWARM_BALANCER=nftables    with Docker's swarm mode, also run the stand-in for IPVS (pytest_swarm/cluster/balancer)
#   SWARM_FIREWALL             an nft script, applied at each start before any task can run
#   SWARM_HOST_GATEWAY         the address that `host-gateway` stands for, instead of the node's own
#
# `swarmd` writes to the container's log, and the engine to /var/log/dockerd.log.
#
# This process holds the node's API sockets (descriptors 3 and 4), so that they outlive `swarmd`: during a restart,
# clients wait, and a socket that is mounted into a task keeps working.
set -u

export SWARM_ENGINE="${SWARM_ENGINE:-orchestrator}"
export SWARM_SOCKET="${SWARM_SOCKET:-/var/run/docker.sock}"
export SWARM_ENGINE_SOCKET="${SWARM_ENGINE_SOCKET:-/run/engine/docker.sock}"
export PYTHONUNBUFFERED=1

if [ "$SWARM_ENGINE" != docker ] && [ -z "${LISTEN_FDS:-}" ]; then
  exec python3 -m orchestrator.api.held_sockets "$0" "$@"
fi

readonly engine_log=/var/log/dockerd.log
readonly engine_log_size=$((20 * 1024 * 1024)) # bytes; one rotated log of this size is kept
readonly state_disk=/var/lib/swarm-disk state_disk_size=256M # state_disk holds the path of the disk image
readonly clock_file=/var/lib/swarm-clock # if present, holds an offset for the wall clock of `swarmd`
readonly containerd_socket=/run/containerd/containerd.sock
readonly diagnostic_port=7947            # of the engine, on the loopback; beside Docker's port for gossip
readonly first_delay=0.1 longest_delay=5 # seconds between restarts; doubled at each crash
readonly healthy_after=10                # a process that ran for this many seconds restarts immediately
readonly stop_tenths=70                  # stop timeout per process, in tenths of a second
# The engine contacts a registry for missing images (`service create` does so for every image). On the isolated cluster
# network that takes 20 s to time out; a proxy that refuses connections fails immediately.
readonly refusing_proxy=http://127.0.0.1:9
# The engine first resolves the registry's name. Without a hosts entry, that delays a node's first task by 1 to 3 s.
readonly registries=(docker.io registry-1.docker.io ghcr.io quay.io gcr.io registry.k8s.io public.ecr.aws
  mcr.microsoft.com registry.gitlab.com)

log() { echo "node: $*" >&2; }

# Without --privileged these mounts are read-only, but the inner engine must create cgroups. cgroup v1 has one mount per
# controller; v2 has a single mount at /sys/fs/cgroup.
make_writable() {
  local mount_point
  # One recursive remount saves a few milliseconds per mount. Linux before 5.12 needs the loop.
  mount -o remount,bind,rw=recursive /sys 2>/dev/null
  for mount_point in $(awk '$3 ~ /^cgroup2?$/ && $4 ~ /^ro/ { print $2 }' /proc/mounts); do
    mount -o remount,bind,rw "$mount_point" || log "cannot make $mount_point writable"
  done
  # Docker masks parts of /proc, including /proc/sys, with empty or read-only mounts.
  awk '$2 ~ "^/proc/" { print $2 }' /proc/mounts | xargs -r umount || log "cannot unmask all of /proc"
}

# In cgroup v2, a group with processes cannot delegate controllers, so the node's processes move to a child group, as in
# Docker's dind image. A concurrent `docker exec` adds a process to the group, so it may take several tries.
delegate_cgroups() {
  local try root=/sys/fs/cgroup
  [ -f "$root/cgroup.controllers" ] || return 0
  mkdir -p "$root/init"
  for ((try = 0; try < 100; try++)); do
    xargs -rn1 <"$root/cgroup.procs" >"$root/init/cgroup.procs" 2>/dev/null
    sed 's/^/+/; s/ / +/g' "$root/cgroup.controllers" >"$root/cgroup.subtree_control" 2>/dev/null && return 0
    sleep 0.05
  done
  log "cannot delegate the cgroup controllers, so tasks may not start or have no limits"
}

# The node's subnets, comma-separated. Other nodes, and a registry among them, bypass the proxy.
local_subnets() { ip -4 route show scope link | awk '{ print $1 }' | paste -sd,; }

# The swarm state gets a small disk, so that a test can fill it safely. If there is no loop device at the first start,
# the node never gets one, and only that fault is unavailable. A node that cannot remount its disk has lost its
# identity, and exits.
mount_state_disk() {
  local disk directory=/var/lib/swarm
  [ "$SWARM_ENGINE" = docker ] && directory=/var/lib/docker/swarm
  mkdir -p "$directory"
  mknod /dev/loop-control c 10 237 2>/dev/null
  disk=$(cat "$state_disk" 2>/dev/null)
  [ "$disk" = none ] && return 0
  if [ -n "$disk" ]; then
    mount_loop "$disk" "$directory" && return 0
    log "cannot mount the swarm state disk"
    exit 1
  fi
  # Loop devices are shared by all nodes. A unique file name keeps a node from reusing another node's device.
  disk=/var/lib/swarm-$(cat /proc/sys/kernel/random/uuid).ext4
  truncate -s "$state_disk_size" "$disk" # a sparse file
  if mkfs.ext4 -q -m 0 -E lazy_itable_init=1,lazy_journal_init=1 "$disk" && mount_loop "$disk" "$directory"; then
    echo "$disk" >"$state_disk"
  else
    log "the swarm state has no separate disk: there is no loop device"
    rm -f "$disk"
    echo none >"$state_disk"
  fi
}

mount_loop() { # file, directory
  local device major minor try
  # Nodes that start together race for the same free device.
  for ((try = 0; try < 50; try++)); do
    device=$(losetup -f 2>/dev/null) || break
    device=${device%% *} # losetup may append a note that the device file is missing
    if [ ! -e "$device" ] && IFS=: read -r major minor <"/sys/block/${device#/dev/}/dev"; then
      mknod "$device" b "$major" "$minor"
    fi
    mount -o loop "$1" "$2" 2>/dev/null && return 0
    sleep 0.05
  done
  return 1
}

declare -A process started delay # by name: PID, start time, next restart delay

start_containerd() {
  printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >/run/containerd.toml
  containerd --config /run/containerd.toml >>"$engine_log" 2>&1 3<&- 4<&- &
}

# Registers the images in the shared volume (see unpacked.py). The engine reads them only at its first start.
adopt_images() {
  [ -f "${SWARM_IMAGES:-}" ] && [ ! -e /var/lib/docker/image ] || return 0
  tar -xf "$SWARM_IMAGES" -C /var/lib/docker || log "the unpacked images cannot be used"
}

# If dockerd starts containerd, it waits a second before connecting, and containerd exits with it. So containerd is
# started separately, and dockerd once containerd listens.
start_dockerd() {
  local try socket=$SWARM_ENGINE_SOCKET
  [ "$SWARM_ENGINE" = docker ] && socket=$SWARM_SOCKET
  mkdir -p "${socket%/*}"
  adopt_images
  rm -f /var/run/docker.pid # left by a killed engine; dockerd does not start while that PID is in use
  for ((try = 0; try < 100; try++)); do
    [ -S "$containerd_socket" ] && break
    pause 0.05
  done
  # Keeps tasks running when the engine crashes. Docker's swarm mode rejects this option.
  local -a live_restore=(--live-restore)
  [ "$SWARM_ENGINE" = docker ] && live_restore=()
  # Without the first variable, the engine contacts a registry before each task, even if the image is present.
  # The proxy is set by variables, because Docker 20.10 has no options for it.
  DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 HTTP_PROXY=$refusing_proxy HTTPS_PROXY=$refusing_proxy \
    NO_PROXY="127.0.0.0/8,$(local_subnets)" dockerd --host "unix://$socket" --containerd "$containerd_socket" \
    --data-root /var/lib/docker --storage-driver overlay2 --shutdown-timeout 3 "${live_restore[@]}" \
    ${SWARM_HOST_GATEWAY:+"--host-gateway-ip=$SWARM_HOST_GATEWAY"} >>"$engine_log" 2>&1 3<&- 4<&- &
}

start_swarmd() {
  local -a clock=()
  [ -e "$clock_file" ] && clock=(env "LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1)"
    "FAKETIME_TIMESTAMP_FILE=$clock_file" FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1
    FAKETIME_DISABLE_SHM=1)
  # Socket activation: LISTEN_PID must be the PID of the process that takes the sockets.
  { LISTEN_PID=$BASHPID exec "${clock[@]}" python3 -m orchestrator; } &
}

# The balancer reads Docker's decisions from the debug log and the diagnostic port.
configure_engine_for_balancer() {
  mkdir -p /etc/docker
  echo "{\"log-level\": \"debug\", \"network-diagnostic-port\": $diagnostic_port}" >/etc/docker/daemon.json
}

# Its lag is a measurement error, so it has a higher priority than the tasks.
start_balancer() {
  PYTHONPATH=/opt/balancer nice -n -15 python3 -S -m pytest_swarm.cluster.balancer "$diagnostic_port" "$SWARM_SOCKET" \
    >>"$engine_log" 2>&1 &
}

start() { # name
  "start_$1"
  process[$1]=$!
  started[$1]=$SECONDS
}

# A foreground `sleep` would delay the signal handler until it ends.
pause() {
  sleep "$1" &
  wait $!
}

restart() { # name, exit status
  local name=$1
  if ((SECONDS - started[$name] >= healthy_after)); then
    log "$name ended with status $2, restarting"
    delay[$name]=$first_delay
    start "$name"
    return
  fi
  log "$name ended with status $2, restarting in ${delay[$name]} s"
  [ "$name" = swarmd ] || tail -n 3 "$engine_log" >&2
  pause "${delay[$name]}"
  delay[$name]=$(awk -v delay="${delay[$name]}" -v longest="$longest_delay" \
    'BEGIN { print (2 * delay < longest) ? 2 * delay : longest }')
  start "$name"
}

stop() { # name
  local tenth pid=${process[$1]:-}
  [ -n "$pid" ] || return 0
  kill -TERM "$pid" 2>/dev/null
  for ((tenth = 0; tenth < stop_tenths; tenth++)); do
    kill -0 "$pid" 2>/dev/null || return 0
    sleep 0.1
  done
  log "$1 did not stop in time"
}

# A cluster may be kept for weeks. The daemons append to the log, so it can be truncated while they run.
limit_engine_log() {
  while sleep 60; do
    [ "$(stat -c %s "$engine_log" 2>/dev/null || echo 0)" -gt "$engine_log_size" ] || continue
    tail -c "$engine_log_size" "$engine_log" >"$engine_log.1"
    : >"$engine_log"
  done
}

# `swarmd` stops first, because its shutdown needs the engine. All other processes end with PID 1.
stop_node() {
  trap '' TERM INT
  stop swarmd
  stop dockerd
  exit 0
}

trap stop_node TERM INT
# Docker 29 starts containers with a soft limit of 1,024 open files. The services of a real node raise theirs.
[ "$(ulimit -Sn)" != 1024 ] || ulimit -Sn "$(ulimit -Hn)"
[ -z "${SWARM_FIREWALL:-}" ] || nft "$SWARM_FIREWALL" || exit 1
make_writable
delegate_cgroups
printf '127.0.0.1 %s\n' "${registries[@]}" >>/etc/hosts

services=(containerd dockerd)
[ "$SWARM_ENGINE" = docker ] || services=(containerd swarmd dockerd)
if [ "${SWARM_BALANCER:-}" = nftables ]; then
  configure_engine_for_balancer
  services+=(balancer)
fi
for name in "${services[@]}"; do
  delay[$name]=$first_delay
  start "$name"
  [ "$name" = containerd ] && mount_state_disk # needed by the others; containerd starts meanwhile
done
limit_engine_log 3<&- 4<&- &

while true; do
  wait -n -p ended "${process[@]}"
  status=$?
  for name in "${services[@]}"; do
    [ "${process[$name]}" = "${ended:-}" ] && restart "$name" "$status"
  done
done
