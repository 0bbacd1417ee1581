"""Determines which kinds of client reach a service. Without evidence, every kind is assumed to."""

from __future__ import annotations

import contextlib
import enum
import re

from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.callers import RecentConnections
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.proxy_inspection import ProxyProcess, read_proxy

_KEEP_ALIVE_BY_DEFAULT = (1, 29, 7)
"""The first nginx that keeps connections to the servers of every `upstream` block."""
_COMMENT = re.compile(r"(?:^|(?<=[;{}]))[ \t]*#.*", re.MULTILINE)
_MAY_REUSE = re.compile(r"\bkeepalive\s+[1-9]|\bstream\s*\{|_by_lua|\bjs_import\b")
"""Matches settings that may reuse connections: `stream` passes on its clients' own, and a script may have a pool."""
_UPSTREAM = re.compile(r"\bupstream\s+[^\s{]+\s*\{")


class ClientKind(enum.Enum):
    NONE = enum.auto()
    WITHOUT_KEEP_ALIVE = enum.auto()
    ANY = enum.auto()


def clients_of(swarm: Swarm, connections: RecentConnections, service: Service, entrance: Service) -> ClientKind:
    """Return which kind of clients the service has.

    Call this before any task is stopped: its connections are forgotten with it.
    """
    if service is entrance or not has_local_network(swarm):
        return ClientKind.ANY
    if not connections.reach(service):
        # If even the entrance shows none, the load's connections have expired.
        return ClientKind.NONE if connections.reach(entrance) else ClientKind.ANY
    with contextlib.suppress(*inspection_errors()):
        callers = [] if service.published_ports else list(connections.callers_of(service))
        if callers and all(never_reuses_connections(read_proxy(swarm, task)) for task in callers):
            return ClientKind.WITHOUT_KEEP_ALIVE
    return ClientKind.ANY


def never_reuses_connections(proxy: ProxyProcess) -> bool:
    """Return whether the proxy is an nginx without upstream keep-alive.

    Only its configuration proves that: an idle keep-alive connection may have been closed since the load.
    """
    config = _COMMENT.sub("", proxy.config)
    if proxy.program != "nginx" or "proxy_pass" not in config or _MAY_REUSE.search(config):
        return False
    is_off_by_default = bool(proxy.version) and proxy.version < _KEEP_ALIVE_BY_DEFAULT
    return is_off_by_default or not _UPSTREAM.search(config)
