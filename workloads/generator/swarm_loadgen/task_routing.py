"""Leads the connections of a user's own Locust file to the nodes that run a task now.

A port in host mode is open only on those nodes, and `--host` names one node for the whole load. Without this, every
request would be refused once that node's task has moved, although a routing mesh would lose none of them.
"""

from __future__ import annotations

import pathlib
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

from gevent import socket

from swarm_loadgen.targets import Targets


def follow_tasks(host: str, file: pathlib.Path) -> None:
    """Send each new connection to `host`, a URL, to the next target in the file. Other connections are unchanged.

    This is done on the socket, so that it works for every client library that uses Python's sockets.
    """
    parts, targets = urlsplit(host), Targets(file)

    def redirecting(connect: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        def connect_to_task(own: Any, address: Any) -> Any:
            return connect(own, targets.next() if address == (parts.hostname, parts.port) else address)

        return connect_to_task

    for name in ("connect", "connect_ex"):
        setattr(socket.socket, name, redirecting(getattr(socket.socket, name)))
