"""Redirects the connections of a user's Locust file to the nodes that currently run a task.

A host-mode port is open only on those nodes, and `--host` names one node for the whole load. Without the redirect,
every connection would be refused once that node's task has moved, although a routing mesh would lose no request.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

from gevent import socket

from swarm_loadgen.targets import Targets


def follow_tasks(url: str, targets: Targets) -> None:
    """Redirect each new connection to the URL's host and port. Patching sockets covers every client library."""
    parts = urlsplit(url)

    def redirecting(connect: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        def connect_to_task(sock: Any, address: Any) -> Any:
            return connect(sock, targets.next() if address == (parts.hostname, parts.port) else address)

        return connect_to_task

    for name in ("connect", "connect_ex"):
        setattr(socket.socket, name, redirecting(getattr(socket.socket, name)))
