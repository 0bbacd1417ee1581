"""Ends the connections through a node that the test has killed, as a load balancer in front of the nodes would.

A dead node closes nothing, so each client would wait for its timeout on a keep-alive connection. Instead, an in-flight
request fails at once, and an idle connection is replaced by one to the next target.
"""

from __future__ import annotations

import _socket
import contextlib
import os
from pathlib import Path

import gevent

from swarm_loadgen.config import DEAD_NODE_FILE

_POLL_SECONDS = 0.05


def watch(targets_file: str) -> None:
    """Watch for a dead node in the background, in this process and in those that it forks."""
    gevent.spawn(_poll, Path(targets_file).with_name(DEAD_NODE_FILE))


def _poll(file: Path) -> None:
    known = ""
    while True:
        gevent.sleep(_POLL_SECONDS)
        with contextlib.suppress(FileNotFoundError):
            if (address := file.read_text(encoding="ascii")) != known:
                known = address
                end_connections_to(address)


def end_connections_to(address: str) -> None:
    """Shut down this process's connections to an IPv4 address."""
    # The process's descriptors cover every client library, also with TLS.
    for name in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError):  # most descriptors are no connected sockets
            # Unlike gevent's class, this one leaves the descriptor's blocking mode to its owner.
            connection = _socket.socket(fileno=int(name))
            try:
                if connection.family == _socket.AF_INET and connection.getpeername()[0] == address:
                    connection.shutdown(_socket.SHUT_RDWR)
            finally:
                connection.detach()
