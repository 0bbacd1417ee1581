"""Passes the keep-alive connections of one draining task through `keep_alive_rules`."""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from orchestrator import clock
from orchestrator.model.zero_loss import DrainReport
from orchestrator.network.balancing.connections_rules import ConnectionKey, SocketState, TcpSocket
from orchestrator.network.balancing.keep_alive_rules import KeepAliveTracker
from orchestrator.network.balancing.segment_rules import QUEUE_SCRIPT, mark_script
from orchestrator.network.commands import run
from orchestrator.network.packet_queue import flush, open_queue, pass_segments
from orchestrator.network.sock_diag import in_namespace

logger = logging.getLogger(__name__)


class KeepAliveDrain:
    """The daemon is in the path of the inspected connections until `close`."""

    def __init__(self, namespace: Path) -> None:
        self.idle = self.busy = 0
        """The open connections at the latest count."""
        self._namespace = namespace
        self._tracker = KeepAliveTracker()
        self._queue: socket.socket | None = None
        self._is_closed = False
        self._inspected = frozenset[ConnectionKey]()

    @property
    def never_idle(self) -> frozenset[ConnectionKey]:
        return self._tracker.never_idle(clock.now())

    @property
    def report(self) -> DrainReport:
        return DrainReport(len(self._tracker.announced), self.busy, self.idle)

    async def inspect(self, balanced: Sequence[TcpSocket], read: Callable[[], Awaitable[list[TcpSocket]]]) -> None:
        """Inspect these connections from now on. `read` lists all sockets of the task."""
        keys = frozenset(each.key for each in balanced)
        wanted = frozenset(key for key in keys if not self._tracker.is_other_protocol(key))
        established = (each for each in balanced if each.state is SocketState.ESTABLISHED)
        is_kept_alive = any(each.activity and each.activity.has_sent for each in established)
        if self._is_closed or wanted == self._inspected & keys:
            return
        if self._queue is None and not is_kept_alive:
            return
        try:
            await self._select(wanted)
        except OSError as error:
            logger.warning("cannot inspect keep-alive connections, which may delay the stop: %s", error)
            self.close()
            return
        at = clock.now()
        for each in await read():
            if each.key in wanted and each.activity is not None:
                self._tracker.add(each.key, each.activity, at)

    def close(self) -> None:
        self._is_closed = True
        if self._queue is None:
            return
        queue, self._queue = self._queue, None
        asyncio.get_running_loop().remove_reader(queue)
        with queue:
            flush(queue, self._tracker.record)

    async def _select(self, wanted: frozenset[ConnectionKey]) -> None:
        enter = ("nsenter", f"--net={self._namespace}")
        if self._queue is None:
            await run(*enter, "iptables-restore", "--noflush", stdin=QUEUE_SCRIPT)
            if self._is_closed:
                return
            self._queue = in_namespace(self._namespace, open_queue)
            asyncio.get_running_loop().add_reader(self._queue, pass_segments, self._queue, self._tracker.record)
        await run(*enter, "nft", "--file", "-", stdin=mark_script(wanted))
        self._inspected = wanted
