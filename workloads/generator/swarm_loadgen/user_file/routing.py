"""Sends the connections of a user's Locust file to the cluster, and leaves its URLs as they are.

So the Host header, SNI and cookies have the site's own name. Patching sockets covers every client library in Python.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Any

import gevent.socket

from swarm_loadgen.sweep.context import current_sweep
from swarm_loadgen.targets import Target
from swarm_loadgen.user_file.nodes import Nodes
from swarm_loadgen.user_file.site import Site


def redirect_connections(site: Site, nodes: Nodes) -> None:
    resolve = gevent.socket.getaddrinfo

    def require_inside(name: str) -> None:
        if site.is_outside(name):
            raise socket.gaierror(socket.EAI_NONAME, f"{name} is outside the cluster's network")

    def getaddrinfo(host: Any, port: Any, *arguments: Any, **keywords: Any) -> Any:
        name = host.decode(errors="replace") if isinstance(host, bytes) else str(host)
        if str(port).isdecimal() and site.published_port((name, int(port))):
            # The name stays unresolved until `connect`, which chooses the node.
            return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (name, int(port)))]
        require_inside(name)
        return resolve(host, port, *arguments, **keywords)

    def target_of(port: int) -> Target:
        sweep = current_sweep()
        if sweep and sweep.is_confined and port != site.target[1]:
            raise ConnectionRefusedError(f"port {port} does not lead to the twin")
        return sweep.target if sweep and sweep.target and port == site.target[1] else nodes.next(port)

    def redirecting(connect: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        def connect_to_node(sock: Any, address: Any) -> Any:
            if sock.family != socket.AF_INET:
                return connect(sock, address)
            name = str(address[0])
            if port := site.published_port((name, address[1])):
                return connect(sock, target_of(port))
            require_inside(name)
            return connect(sock, address)

        return connect_to_node

    socket.getaddrinfo = gevent.socket.getaddrinfo = getaddrinfo
    for method in ("connect", "connect_ex"):
        setattr(gevent.socket.socket, method, redirecting(getattr(gevent.socket.socket, method)))
