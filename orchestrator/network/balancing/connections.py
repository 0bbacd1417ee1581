"""Reads the sockets of a task; `connections_rules` interprets them.

A task is inspected from inside its network namespace (`sock_diag`). The `/proc` tables are the fallback: they lack
connection activity, and each read takes the kernel about 10 ms. This module never connects to a task.
"""

import asyncio
import errno
import logging
from collections.abc import Callable, Set
from functools import partial
from math import inf
from pathlib import Path

from orchestrator.interfaces import Connections, DrainProgress
from orchestrator.model.zero_loss import DEFAULT_DRAIN_IDLE_TIMEOUT_S, DrainReport
from orchestrator.network.balancing.connections_rules import (
    ConnectionKey,
    TcpSocket,
    accepting_ports,
    accepts_on,
    active_connections,
    block_requests_script,
    count_in_flight,
    keep_alive_connections,
    listening_ports,
    parse_sockets,
)
from orchestrator.network.balancing.keep_alive import KeepAliveDrain
from orchestrator.network.commands import run
from orchestrator.network.sock_diag import read_listeners, read_sockets

logger = logging.getLogger(__name__)

_TABLES = ("tcp", "tcp6")
_PROCESS_EXITED = (errno.ENOENT, errno.ESRCH, errno.EINVAL)
"""Errors from reading the table of an exited process; EINVAL while it is a zombie."""
_MAX_CACHED = 4096
"""The number of processes whose ports are cached: far more than a node runs. The oldest are evicted."""
_DRAIN_EXPIRY_S = 5.0
"""A drain ends if its connections are not counted for this long, as when its task has crashed."""


class NamespaceConnections(Connections):
    """Inspects the connections of local processes. An exited process has no connections."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc
        self._has_diag_failed = False
        """Whether sock_diag has failed, so that connection activity is unavailable."""
        self._server_ports: dict[int, frozenset[int]] = {}
        """Ports that have had a listener, by process id. A server that has stopped listening may still be responding.
        """
        self._drains: dict[int, KeepAliveDrain] = {}
        self._expiries: dict[int, asyncio.TimerHandle] = {}

    async def is_listening(self, process_id: int, port: int | None = None) -> bool:
        return accepts_on(await self._listeners(process_id), port)

    async def listening(self, process_id: int) -> tuple[int, ...]:
        return accepting_ports(await self._listeners(process_id))

    async def count_in_flight(
        self,
        process_id: int,
        idle_timeout: float = inf,
        ingress_sockets: Set[tuple[str, int]] = frozenset(),
        *,
        with_never_idle: bool = True,
    ) -> int:
        read = self._read if idle_timeout == inf else self._read_with_activity
        sockets = await self._sockets(process_id, read)
        if drain := self._drains.get(process_id):
            self._renew(process_id)
            sockets = sockets if with_never_idle else _without(sockets, drain.never_idle)
        return count_in_flight(sockets, self._server_ports.get(process_id, ()), idle_timeout, ingress_sockets)

    async def drain(
        self,
        process_id: int,
        idle_timeout: float,
        ingress_sockets: Set[tuple[str, int]],
        is_balancer: Callable[[str], bool],
        min_request_age: float = 0.0,
    ) -> DrainProgress:
        read = partial(self._sockets, process_id, self._read_with_activity)
        sockets = await read()
        ports = self._server_ports.get(process_id, frozenset())
        clients = [
            each
            for each in active_connections(sockets, ports)
            if (str(each.local_address), each.local_port) not in ingress_sockets
        ]
        if process_id not in self._drains:
            self._drains[process_id] = KeepAliveDrain(self._namespace(process_id))
        drain = self._drains[process_id]
        self._renew(process_id)
        drain.busy = count_in_flight(clients, ports, idle_timeout)
        drain.idle = len(clients) - drain.busy
        await drain.inspect([each for each in clients if is_balancer(str(each.remote_address))], read)
        # A longer `swarm.drain-idle` asks for waiting: the server has slow requests, and no graceful shutdown.
        never_idle = drain.never_idle if idle_timeout <= DEFAULT_DRAIN_IDLE_TIMEOUT_S else frozenset()
        others = _without(sockets, never_idle)
        in_flight = count_in_flight(others, ports, idle_timeout, ingress_sockets, min_request_age)
        return DrainProgress(in_flight, len(others) < len(sockets))

    def end_drain(self, process_id: int) -> DrainReport:
        drain = self._drains.pop(process_id, None)
        if drain is None:
            return DrainReport()
        self._expiries.pop(process_id).cancel()
        drain.close()
        return drain.report

    def _namespace(self, process_id: int) -> Path:
        return self._proc / str(process_id) / "ns" / "net"

    def _renew(self, process_id: int) -> None:
        if expiry := self._expiries.get(process_id):
            expiry.cancel()
        loop = asyncio.get_running_loop()
        self._expiries[process_id] = loop.call_later(_DRAIN_EXPIRY_S, self.end_drain, process_id)

    async def block_new_requests(self, process_id: int) -> None:
        ports = self._server_ports.get(process_id)
        if not ports:
            return
        namespace = self._namespace(process_id)
        try:
            await run("nsenter", f"--net={namespace}", "nft", "--file", "-", stdin=block_requests_script(ports))
        except OSError as error:
            # Without the block, it takes longer until no request is in flight.
            logger.warning("could not block new requests on open connections: %s", error)

    async def idle_keep_alives(self, process_id: int) -> frozenset[tuple[str, str]]:
        return keep_alive_connections(await self._sockets(process_id, self._read_with_activity))

    async def _listeners(self, process_id: int) -> list[TcpSocket]:
        sockets = await asyncio.to_thread(self._read_listeners, process_id)
        if sockets:  # without a listener, the process may still have connections
            self._cache_ports(process_id, sockets)
        return sockets

    async def _sockets(self, process_id: int, read: Callable[[int], list[TcpSocket]]) -> list[TcpSocket]:
        sockets = await asyncio.to_thread(read, process_id)
        self._cache_ports(process_id, sockets)
        return sockets

    def _cache_ports(self, process_id: int, sockets: list[TcpSocket]) -> None:
        before = self._server_ports.pop(process_id, frozenset())
        if not sockets:
            return
        self._server_ports[process_id] = before.union(listening_ports(sockets))
        if len(self._server_ports) > _MAX_CACHED:
            del self._server_ports[next(iter(self._server_ports))]

    def _read(self, process_id: int) -> list[TcpSocket]:
        tables = (self._read_table(self._proc / str(process_id) / "net" / name) for name in _TABLES)
        return [socket for table in tables for socket in parse_sockets(table)]

    def _read_listeners(self, process_id: int) -> list[TcpSocket]:
        try:
            return read_listeners(self._namespace(process_id))
        except OSError:
            return self._read(process_id)

    def _read_with_activity(self, process_id: int) -> list[TcpSocket]:
        try:
            return read_sockets(self._namespace(process_id))
        except OSError as error:
            if error.errno in _PROCESS_EXITED:
                return []
            # Without activity data, every open connection counts as busy.
            if not self._has_diag_failed:
                logger.warning("cannot detect idle connections: %s", error.strerror or error)
            self._has_diag_failed = True
            return self._read(process_id)

    def _read_table(self, path: Path) -> str:
        try:
            return path.read_text("ascii")
        except OSError as error:
            if error.errno not in _PROCESS_EXITED:
                raise
            return ""


def _without(sockets: list[TcpSocket], keys: Set[ConnectionKey]) -> list[TcpSocket]:
    return [socket for socket in sockets if socket.key not in keys]
