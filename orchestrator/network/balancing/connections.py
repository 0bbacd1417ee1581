"""Reads the sockets of a task; `connections_rules` interprets them.

A task is inspected from inside its network namespace (`sock_diag`). The `/proc` tables are the fallback: they lack
connection activity, and each read takes the kernel about 10 ms. This module never connects to a task.
"""

import asyncio
import errno
import logging
from collections.abc import Callable, Set
from math import inf
from pathlib import Path

from orchestrator.interfaces import Connections
from orchestrator.network.balancing.connections_rules import (
    TcpSocket,
    accepting_ports,
    accepts_on,
    count_under_way,
    hold_script,
    kept_by_clients,
    listening_ports,
    parse_sockets,
)
from orchestrator.network.commands import run
from orchestrator.network.sock_diag import read_listeners, read_sockets

logger = logging.getLogger(__name__)

_TABLES = ("tcp", "tcp6")
_PROCESS_ENDED = (errno.ENOENT, errno.ESRCH, errno.EINVAL)
"""The errors of reading the table of an ended process; EINVAL while its parent has not waited for it."""
_MAX_REMEMBERED = 4096
"""For how many processes ports are remembered: far more than a node runs. The oldest are dropped."""


class NamespaceConnections(Connections):
    """The connections of the machine's own processes. A process that has ended has no connections."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc
        self._is_blind = False
        """Whether the kernel has refused to say what went over connections."""
        self._served: dict[int, frozenset[int]] = {}
        """By process id, ports that had a listener. A server that has stopped listening may still be answering."""

    async def accepts(self, process_id: int, port: int | None = None) -> bool:
        return accepts_on(await self._listeners(process_id), port)

    async def listening(self, process_id: int) -> tuple[int, ...]:
        return accepting_ports(await self._listeners(process_id))

    async def open_count(
        self,
        process_id: int,
        idle_after: float = inf,
        known: Set[tuple[str, int]] = frozenset(),
        in_hand_for: float = 0.0,
    ) -> int:
        read = self._read if idle_after == inf else self._read_exchanges
        sockets = await self._sockets(process_id, read)
        return count_under_way(sockets, self._served.get(process_id, ()), idle_after, known, in_hand_for)

    async def hold_back(self, process_id: int) -> None:
        ports = self._served.get(process_id)
        if not ports:
            return
        namespace = self._proc / str(process_id) / "ns" / "net"
        try:
            await run("nsenter", f"--net={namespace}", "nft", "--file", "-", stdin=hold_script(ports))
        except OSError as error:
            # It then takes longer until no request is in hand.
            logger.warning("could not block new requests on open connections: %s", error)

    async def kept(self, process_id: int) -> frozenset[tuple[str, str]]:
        return kept_by_clients(await self._sockets(process_id, self._read_exchanges))

    async def _listeners(self, process_id: int) -> list[TcpSocket]:
        sockets = await asyncio.to_thread(self._read_listeners, process_id)
        if sockets:  # without a listener, the process may still have connections
            self._remember(process_id, sockets)
        return sockets

    async def _sockets(self, process_id: int, read: Callable[[int], list[TcpSocket]]) -> list[TcpSocket]:
        sockets = await asyncio.to_thread(read, process_id)
        self._remember(process_id, sockets)
        return sockets

    def _remember(self, process_id: int, sockets: list[TcpSocket]) -> None:
        before = self._served.pop(process_id, frozenset())
        if not sockets:
            return
        self._served[process_id] = before.union(listening_ports(sockets))
        if len(self._served) > _MAX_REMEMBERED:
            del self._served[next(iter(self._served))]

    def _read(self, process_id: int) -> list[TcpSocket]:
        tables = (self._read_table(self._proc / str(process_id) / "net" / name) for name in _TABLES)
        return [socket for table in tables for socket in parse_sockets(table)]

    def _read_listeners(self, process_id: int) -> list[TcpSocket]:
        try:
            return read_listeners(self._proc / str(process_id) / "ns" / "net")
        except OSError:
            return self._read(process_id)

    def _read_exchanges(self, process_id: int) -> list[TcpSocket]:
        try:
            return read_sockets(self._proc / str(process_id) / "ns" / "net")
        except OSError as error:
            if error.errno in _PROCESS_ENDED:
                return []
            # Without this knowledge every open connection counts.
            if not self._is_blind:
                logger.warning("cannot detect idle connections: %s", error.strerror or error)
            self._is_blind = True
            return self._read(process_id)

    def _read_table(self, path: Path) -> str:
        try:
            return path.read_text("ascii")
        except OSError as error:
            if error.errno not in _PROCESS_ENDED:
                raise
            return ""
