"""Relays task logs from agent sessions to their readers.

An agent may send only as many frames as it has credit for, so a slow reader blocks only its own log, and not the
session, which also carries the heartbeats.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from msgspec import Struct

from orchestrator.model.replacing import replace
from orchestrator.model.session import LOG_WINDOW_FRAMES, LogCancel, LogCredit, LogFrame, LogRequest, ManagerMessage

logger = logging.getLogger(__name__)

IDLE_TIMEOUT_S = 20.0
"""The idle timeout of a log stream without `follow`: its node may have died."""
CREDIT_FRAMES = LOG_WINDOW_FRAMES // 2
"""Frames per credit grant: half the window, so that a steady reader never stalls."""


class _LogStream(Struct):
    node_id: str
    request_id: int
    """The request id that the reader chose."""
    frames: asyncio.Queue[LogFrame]
    read_frames: int = 0
    """Frames read since the last credit grant."""


class LogBroker:
    """Opens log streams on nodes and relays their frames to the readers.

    `send` sends a message on a node's session, and returns False if the node has none.
    """

    def __init__(self, send: Callable[[str, ManagerMessage], Awaitable[bool]]) -> None:
        self._send = send
        self._logs: dict[int, _LogStream] = {}
        self._last_request_id = 0

    async def logs(self, requests: Sequence[tuple[str, LogRequest]]) -> AsyncIterator[LogFrame]:
        """Merge the frames of several (node id, request) streams in order of arrival.

        Each frame carries its request id. A stream ends with an error frame if its node has no session,
        disconnects or times out.
        """
        # Room for every stream's credit window and end frames.
        frames: asyncio.Queue[LogFrame] = asyncio.Queue((LOG_WINDOW_FRAMES + 2) * max(1, len(requests)))
        opened: set[int] = set()
        try:
            for node_id, request in requests:
                request_id = self._open(node_id, request, frames)
                opened.add(request_id)
                if not await self._send(node_id, replace(request, request_id=request_id)):
                    self._end(request_id, f"node {node_id} is not available")
            idle_timeout = None if any(request.follow for _, request in requests) else IDLE_TIMEOUT_S
            active = set(opened)
            while active:
                try:
                    async with asyncio.timeout(idle_timeout):
                        frame = await frames.get()
                except TimeoutError:
                    for request_id in sorted(active):
                        log = self._logs[request_id]
                        yield LogFrame(log.request_id, end=True, error=f"node {log.node_id} is not responding")
                    return
                log = self._logs[frame.request_id]
                if frame.end:
                    active.discard(frame.request_id)
                else:
                    await self._grant(frame.request_id, log)
                yield replace(frame, request_id=log.request_id)
        finally:
            for request_id in sorted(opened):
                await self._send(self._logs.pop(request_id).node_id, LogCancel(request_id))

    def deliver(self, node_id: str, frame: LogFrame) -> None:
        """Deliver a node's frame; drop it if the stream has no reader."""
        log = self._logs.get(frame.request_id)
        if log is None or log.node_id != node_id:
            return
        try:
            log.frames.put_nowait(frame)
        except asyncio.QueueFull:
            logger.error("log stream exceeded its flow control limit: dropped a frame node=%s", node_id)

    def node_disconnected(self, node_id: str) -> None:
        """End every log of a node whose session has ended."""
        for request_id, log in list(self._logs.items()):
            if log.node_id == node_id:
                self._end(request_id, f"node {node_id} disconnected unexpectedly")

    def _open(self, node_id: str, request: LogRequest, frames: asyncio.Queue[LogFrame]) -> int:
        self._last_request_id += 1
        self._logs[self._last_request_id] = _LogStream(node_id, request.request_id, frames)
        return self._last_request_id

    def _end(self, request_id: int, error: str) -> None:
        self.deliver(self._logs[request_id].node_id, LogFrame(request_id, end=True, error=error))

    async def _grant(self, request_id: int, log: _LogStream) -> None:
        log.read_frames += 1
        if log.read_frames >= CREDIT_FRAMES:
            await self._send(log.node_id, LogCredit(request_id, log.read_frames))
            log.read_frames = 0
