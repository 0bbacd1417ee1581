"""Opens the published ports on the loopback interface of the load's container, as Docker Compose does on its host.

They serve what `routing.py` cannot redirect: C libraries such as libpq, subprocesses, and code that runs on import.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterable

import gevent
from gevent import socket
from gevent.server import StreamServer

from swarm_loadgen.config import LOOPBACK
from swarm_loadgen.user_file.nodes import Nodes

_CONNECT_SECONDS = 5.0
_POLL_SECONDS = 0.5
_CHUNK_BYTES = 64 * 1024


def fork_forwarder(ports: Iterable[int], nodes: Nodes) -> None:
    """The forwarder has a process of its own, because a C library blocks this one. It ends with its parent."""
    servers = [StreamServer((LOOPBACK, port), functools.partial(_forward, nodes, port)) for port in ports]
    for server in servers:
        server.init_socket()
    parent = os.getpid()
    if os.fork():
        for server in servers:
            server.close()
        return
    for server in servers:
        server.start()
    while os.getppid() == parent:
        gevent.sleep(_POLL_SECONDS)
    os._exit(0)


def _forward(nodes: Nodes, port: int, client: socket.socket, _: object) -> None:
    # The client sees any failure as a closed connection.
    with contextlib.suppress(OSError), socket.create_connection(nodes.next(port), _CONNECT_SECONDS) as server:
        server.settimeout(None)
        gevent.joinall([gevent.spawn(_copy, client, server), gevent.spawn(_copy, server, client)])


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(_CHUNK_BYTES):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
