#!/bin/bash
# The first process of the guest. It gives the command that `guest.py` has for it a machine that looks like this one:
# the same files at the same paths, where changes are lost at the end, and an engine of its own.
#
#   GUEST   the folder that both share: it has the command, and gets its output and status
if [ $$ != 1 ] || [ -z "${GUEST:-}" ]; then
  echo "this switches off the machine that it runs on: start a guest with python -m tests.benchmarks.mesh.guest" >&2
  exit 2
fi
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
readonly disk=/run/disk root=/run/root writable=/run/writable

prepare() {
  set -e
  trap 'echo "this step failed: $BASH_COMMAND"' ERR
  mount -t proc proc /proc
  mount -t tmpfs -o mode=755 run /run
  mkdir "$disk" "$root" "$writable"
  mount /dev/ubda "$disk"
  mkdir -p "$disk"/{changes,work,tmp,engine}
  chmod 1777 "$disk/tmp"
  mount -t overlay -o "lowerdir=/,upperdir=$disk/changes,workdir=$disk/work" root "$root"
  mkdir -p "$root/var/lib/docker"
  mount --bind "$disk/engine" "$root/var/lib/docker"
  mount --bind "$disk/tmp" "$root/tmp"
  # It may be in /tmp.
  mkdir -p "$root$GUEST"
  # Versions of `mount` differ in how they name one folder of hostfs.
  mount -t hostfs host "$writable"
  mount --bind "$writable$GUEST" "$root$GUEST"
  umount "$writable"
  mount -t proc proc "$root/proc"
  mount -t sysfs sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  mount -t devtmpfs dev "$root/dev"
  mount -t tmpfs -o mode=755 run "$root/run"
  mkdir -p "$root"/dev/{pts,shm,mqueue} "$root/run/lock"
  mount -t devpts -o gid=5,mode=620,ptmxmode=666 devpts "$root/dev/pts"
  mount -t tmpfs shm "$root/dev/shm"
  ln -sfn /proc/self/fd "$root/dev/fd"
  echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
  # One that refuses at once: the engine would wait 20 s for a name server whenever it sees a new image.
  rm -f "$root/etc/resolv.conf" "$root/etc/docker/daemon.json"
  echo 'nameserver 127.0.0.1' >"$root/etc/resolv.conf"
  hostname guest
  ip link set lo up
  # An engine wants a way out to publish ports. This one ends here.
  ip link add eth0 type dummy
  ip address add 192.0.2.1/24 dev eth0
  ip link set eth0 up
  ip route add default dev eth0
  sysctl -qw net.ipv4.ip_forward=1 fs.inotify.max_user_instances=8192
}

# On its own, dockerd waits only 15 s for containerd, which a busy machine needs.
start_engine() {
  local try socket=/run/containerd/containerd.sock
  printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >/run/containerd.toml
  containerd --config /run/containerd.toml >"$GUEST/containerd.log" 2>&1 </dev/null &
  for ((try = 0; try < 1200; try++)); do
    [ -S "$socket" ] && break
    sleep 0.1
  done
  dockerd --containerd "$socket" >"$GUEST/dockerd.log" 2>&1 </dev/null &
  engine=$!
  for ((try = 0; try < 3000; try++)); do
    grep -q 'API listen on' "$GUEST/dockerd.log" && return 0
    kill -0 "$engine" 2>/dev/null || break
    sleep 0.1
  done
  echo "the guest's engine does not start: $(tail -n 1 "$GUEST/dockerd.log")" >>"$GUEST/output"
  return 1
}

if [ "${1:-}" != inside ]; then
  # Not as a condition: there bash goes on after a failed step, whatever `set -e` says.
  (prepare)
  status=$?
  if [ "$status" = 0 ]; then
    cd "$root" || exit
    mkdir -p run/old
    pivot_root . run/old
    exec chroot . /bin/bash "$0" inside </dev/console >/dev/console 2>&1
  fi
else
  umount -l /run/old
  ulimit -n 1048576
  status=1
  if start_engine; then
    setsid bash "$GUEST/command" </dev/null >>"$GUEST/output" 2>&1
    status=$?
  fi
  kill "$engine" 2>/dev/null && wait "$engine"
  echo "$status" >"$GUEST/status"
  umount /var/lib/docker
fi
sync
echo o >/proc/sysrq-trigger
sleep 60
