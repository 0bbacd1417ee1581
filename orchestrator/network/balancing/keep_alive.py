"""Inspects and closes the keep-alive connections of one draining task, as `keep_alive_rules` decides."""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path

from orchestrator import clock
from orchestrator.network.balancing.connections_rules import ConnectionKey, SocketState, TcpSocket
from orchestrator.network.balancing.keep_alive_rules import QUEUE_SCRIPT, KeepAliveTracker, Segment, mark_script
from orchestrator.network.commands import run
from orchestrator.network.packet_queue import flush, open_queue, pass_segments
from orchestrator.network.sock_diag import in_namespace
from orchestrator.network.task_sockets import Descriptor, find_descriptors, shut_down

logger = logging.getLogger(__name__)


class KeepAliveDrain:
    """The daemon is in the path of the inspected connections until `close`."""

    def __init__(self, proc: Path, process_id: int) -> None:
        self._proc = proc
        self._namespace = proc / str(process_id) / "ns" / "net"
        self._tracker = KeepAliveTracker()
        self._queue: socket.socket | None = None
        self._is_closed = False
        self._inspected = frozenset[ConnectionKey]()
        self._descriptors: Mapping[ConnectionKey, Descriptor] = {}

    @property
    def never_idle(self) -> frozenset[ConnectionKey]:
        return self._tracker.never_idle(clock.now())

    async def inspect(self, balanced: Sequence[TcpSocket], read: Callable[[], Awaitable[list[TcpSocket]]]) -> None:
        """Inspect these connections from now on. `read` lists all sockets of the task."""
        established = {each.key: each for each in balanced if each.state is SocketState.ESTABLISHED and each.inode}
        wanted = {key: each for key, each in established.items() if not self._tracker.is_other_protocol(key)}
        is_kept_alive = any(each.activity and each.activity.has_sent for each in wanted.values())
        if self._is_closed or wanted.keys() == self._inspected & established.keys():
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
            flush(queue)

    async def _select(self, wanted: Mapping[ConnectionKey, TcpSocket]) -> None:
        enter = ("nsenter", f"--net={self._namespace}")
        found = await asyncio.to_thread(find_descriptors, self._proc, self._namespace)
        self._tracker.can_close &= bool(found)
        self._descriptors = {key: found[each.inode] for key, each in wanted.items() if each.inode in found}
        if self._queue is None:
            await run(*enter, "iptables-restore", "--noflush", stdin=QUEUE_SCRIPT)
            if self._is_closed:
                return
            self._queue = in_namespace(self._namespace, open_queue)
            asyncio.get_running_loop().add_reader(self._queue, pass_segments, self._queue, self._record)
        await run(*enter, "nft", "--file", "-", stdin=mark_script(wanted))
        self._inspected = frozenset(wanted)

    def _record(self, segment: Segment) -> None:
        if not self._tracker.record(segment):
            return
        try:
            if descriptor := self._descriptors.get(segment.key):
                shut_down(descriptor)
        except OSError as error:
            logger.warning("cannot close keep-alive connections, so the task must: %s", error)
            self._tracker.can_close = False
