"""Serves a cluster's sockets from a background process, for the Docker CLI after `cluster env`.

    python -m pytest_swarm.cluster.lifecycle.lasting_link RUN

The process ends with the cluster, or when its connection to the engine breaks.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import sys
from pathlib import Path

from pytest_swarm.cluster.lifecycle.link import Link
from pytest_swarm.cluster.lifecycle.persistent import ClusterInfo, find
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.entry_point import CommandError, run_command
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

# A session's sockets have another name, and end with the session.
_SOCKET_NAME = "env.sock"
_LOCK_FILE = "link.lock"
_LOG_FILE = "link.log"
_START_SECONDS = 120.0


def lasting_socket(cluster: ClusterInfo, node: str) -> Path:
    """Return a socket of the node's API that outlives this process. Raises CommandError and DeadlineExceeded."""
    if cluster.has_shared_sockets:
        return cluster.socket(node)
    path = cluster.directory / node / _SOCKET_NAME
    if _is_listening(path):
        return path
    log = cluster.directory / _LOG_FILE
    process_id = _start(cluster, log)

    def serving() -> Done[Path] | NotYet:
        # It exits without an error if another such process is starting.
        with contextlib.suppress(ChildProcessError):
            _, status = os.waitpid(process_id, os.WNOHANG)
            if status:
                raise CommandError(f"cannot connect to the cluster {cluster.name}: {failure_line(log.read_bytes())}")
        return Done(path) if _is_listening(path) else NotYet(f"nothing listens at {path}")

    return wait_until(serving, what=f"the API of {node}", timeout=_START_SECONDS, interval=0.05)


def _start(cluster: ClusterInfo, log: Path) -> int:
    # `eval "$(...)"` waits until no process has its pipe open. subprocess.Popen would warn about a surviving child.
    streams = [
        (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
        (os.POSIX_SPAWN_OPEN, 1, str(log), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600),
        (os.POSIX_SPAWN_DUP2, 1, 2),
    ]
    command = [sys.executable, "-m", __name__, cluster.owner.run]
    return os.posix_spawn(sys.executable, command, os.environ, file_actions=streams)


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(_START_SECONDS)
        return probe.connect_ex(str(path)) == 0


def _serve(run: str) -> int:
    with contextlib.ExitStack() as resources:
        host = resources.enter_context(contextlib.closing(connect_host()))
        cluster = find(host, run)
        lock = resources.enter_context((cluster.directory / _LOCK_FILE).open("w"))
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return 0
        # With reconnection, it would re-create the volumes of a cluster that is being removed.
        link = Link(host, cluster.image, cluster.owner, list(cluster.nodes), reconnects=False)
        resources.callback(link.close)
        for node in cluster.nodes:
            link.serve_node(node, cluster.directory / node / _SOCKET_NAME)
        link.wait()
    return 0


if __name__ == "__main__":
    os.setsid()  # the terminal's signals are not meant for it
    sys.exit(run_command(lambda: _serve(sys.argv[1]), Progress(None)))
