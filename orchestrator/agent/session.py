"""The agent's session with the leader: a WebSocket over mutual TLS, reopened as long as the node is a member.

The agent may connect to any manager; a follower redirects it to the leader. Everything is sent in full or re-sent on
connecting (`Hello` carries all statuses), so a lost session loses nothing.
"""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Protocol

import aiohttp
from msgspec import Struct

from orchestrator.model.assembly import AssignmentAssembler, MissedDelta
from orchestrator.model.limits import MAX_MANAGER_MESSAGE_BYTES
from orchestrator.model.node import NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.model.session import (
    LOG_WINDOW_FRAMES,
    REDIRECT_HEADER,
    AgentMessage,
    Assignments,
    AssignmentsDelta,
    Heartbeat,
    Hello,
    LogCancel,
    LogCredit,
    LogFrame,
    LogRequest,
    ManagerMessage,
    StandaloneContainersRequest,
    StandaloneContainersResponse,
    StatusReport,
    TrustUpdate,
)
from orchestrator.model.task import TaskStatus
from orchestrator.state.codec import decode_message, encode_message
from orchestrator.state.levels import MAX_FEATURE_LEVEL
from orchestrator.supervision import Backoff, cancel_and_wait, first_completed, wait_set

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 5.0
FIRST_BACKOFF_S = 0.05
MAX_BACKOFF_S = 1.0
"""Short, because a new leader can do nothing until the agents have reconnected; swarmkit waits up to 8 s."""
PING_PERIOD_S = 4.0
"""WebSocket ping interval. The pong timeout is half of it, so the agent disconnects from a stalled leader within 6 s
instead of after three heartbeat periods. The failure detector detects a dead leader sooner (`exclude`)."""
CLOSE_TIMEOUT_S = 0.1
"""A dead manager never confirms the end of a session, and the next session has to wait for that."""
HEARTBEAT_PERIOD_S = 5.0
"""The default, until the first assignments bring the cluster's heartbeat period."""
OUTBOX_SIZE = 10_000
LOG_STREAMS_MAX = 100


class SessionHandler(Protocol):
    """The agent operations that a session uses."""

    async def hello(self) -> Hello:
        """Describe the node's current state."""

    def progress(self) -> Heartbeat:
        """Return the data plane's progress."""

    async def accepts_leader(self, term: int) -> bool:
        """Whether to accept the leader of this term: no higher term is known."""

    async def apply_assignments(self, assignments: Assignments) -> None:
        """Apply the assignments."""

    def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        """Yield the frames of a task's log."""

    async def standalone_containers(self) -> Mapping[str, str]:
        """Map network ids to the name of an attached standalone container. Raises `OSError`."""


class _Attempt(Struct, frozen=True):
    """A pending or established connection to a manager, and the timeout that aborts it."""

    address: str
    timeout_scope: asyncio.Timeout

    def abort(self) -> None:
        """Abort the attempt; `Session.run` starts another."""
        if not self.timeout_scope.expired():
            self.timeout_scope.reschedule(asyncio.get_running_loop().time())


class Session:
    """Keeps a session open; `report` and `report_progress` may be called at any time."""

    def __init__(
        self, handler: SessionHandler, managers: Callable[[], Sequence[str]], tls: Callable[[], ssl.SSLContext]
    ) -> None:
        self._handler = handler
        self._managers = managers
        self._tls = tls
        self._outbox: asyncio.Queue[AgentMessage] | None = None
        self._attempt: _Attempt | None = None
        self._excluded: frozenset[str] = frozenset()
        self._period = HEARTBEAT_PERIOD_S
        self._period_changed = asyncio.Event()
        self._logs: dict[int, asyncio.Task[None]] = {}
        self._credits: dict[int, asyncio.Semaphore] = {}
        self._assembler = AssignmentAssembler("", "")
        self._attached_query: asyncio.Task[None] | None = None
        self._leader: str | None = None
        self._previous_manager: str | None = None
        self.connected_to: str | None = None
        """Address of the connected manager; None while disconnected."""

    def report(self, task_id: str, status: TaskStatus) -> None:
        """Send a task's status; without a session the next `Hello` will carry it."""
        self._send(StatusReport(((task_id, status),)))

    def report_progress(self) -> None:
        """Send the data plane's progress immediately."""
        self._send(self._handler.progress())

    def report_tls_info(self, trust: NodeTrust) -> None:
        """Send the node's root CA and certificate issuer; without a session the next `Hello` will carry them."""
        self._send(TrustUpdate(trust))

    def exclude(self, hosts: frozenset[str]) -> None:
        """Exclude managers on these hosts, whose nodes are considered dead. Replaces the hosts of the previous call.

        A session with such a manager is closed. The manager is tried again only if another manager redirects to it, or
        if no other exists. The failure detector may be wrong, so a session that is established later stays open.
        """
        newly_dead = hosts - self._excluded
        self._excluded = hosts
        if self._attempt is not None and _host(self._attempt.address) in newly_dead:
            logger.info("disconnecting from the manager at %s: its node is considered dead", self._attempt.address)
            self._attempt.abort()

    def reconnect(self) -> None:
        """Reconnect, so that a new `Hello` describes the node's current state. All manager versions support this."""
        if self.connected_to is not None and self._attempt is not None:
            self._attempt.abort()

    async def run(self) -> None:
        """Run sessions, reconnecting after each, until cancelled."""
        backoff = Backoff(FIRST_BACKOFF_S, MAX_BACKOFF_S)
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S)
        async with aiohttp.ClientSession(timeout=timeout) as http:
            while True:
                tried: dict[str, None] = {}
                while (address := self._candidate(tried)) is not None:
                    tried[address] = None
                    if await self._try_manager(http, address):
                        backoff.reset()
                        break
                await asyncio.sleep(backoff.next())

    def _candidate(self, tried: Mapping[str, None]) -> str | None:
        """Pick the next manager: first the leader from a redirect, last the manager whose session just ended."""
        leader, self._leader = self._leader, None
        if leader is not None and leader not in tried:
            return leader
        managers = self._managers()
        # A dead machine does not even refuse connections, so each attempt would last until the timeout.
        alive = [address for address in managers if _host(address) not in self._excluded] or managers
        untried = [address for address in alive if address not in tried]
        return min(untried, key=lambda address: address == self._previous_manager, default=None)

    async def _try_manager(self, http: aiohttp.ClientSession, address: str) -> bool:
        """Run a session with this manager, and return whether it was established."""
        was_established = False
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S) as timeout_scope:
                self._attempt = _Attempt(address, timeout_scope)
                async with await self._connect(http, address) as socket:
                    timeout_scope.reschedule(None)
                    was_established = True
                    self._previous_manager = address
                    await self._run_session(socket, address)
        except aiohttp.WSServerHandshakeError as rejection:
            self._leader = rejection.headers.get(REDIRECT_HEADER) if rejection.headers else None
            logger.debug("manager %s refused the session: %s", address, rejection.message)
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            logger.debug("no session with %s: %s", address, error)
        except MissedDelta as error:
            logger.warning("reconnecting to the manager: %s", error)
        except ValueError as error:
            logger.error("the manager at %s sent a message that this version cannot decode: %s", address, error)
        finally:
            self._attempt = None
        return was_established

    async def _connect(self, http: aiohttp.ClientSession, address: str) -> aiohttp.ClientWebSocketResponse:
        return await http.ws_connect(
            f"https://{address}/session",
            ssl=self._tls(),
            heartbeat=PING_PERIOD_S,
            timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_TIMEOUT_S),
            max_msg_size=MAX_MANAGER_MESSAGE_BYTES,
        )

    async def _run_session(self, socket: aiohttp.ClientWebSocketResponse, address: str) -> None:
        self._outbox = asyncio.Queue(OUTBOX_SIZE)
        self.connected_to = address
        hello = replace(
            await self._handler.hello(),
            supports_deltas=True,
            tracks_dns_clients=True,
            tracks_all_dns_clients=True,
            level=MAX_FEATURE_LEVEL,
        )
        self._assembler = AssignmentAssembler(hello.node_id, hello.address)
        await socket.send_bytes(encode_message(hello))
        try:
            for finished in await first_completed(
                self._send_loop(socket), self._heartbeat_loop(), self._receive_loop(socket)
            ):
                if finished:
                    finished.result()
        finally:
            self._outbox = None
            self.connected_to = None
            await cancel_and_wait(*self._logs.values(), *([self._attached_query] if self._attached_query else []))
            self._attached_query = None
            self._logs.clear()

    async def _send_loop(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        outbox = self._outbox
        assert outbox is not None
        while True:
            await socket.send_bytes(encode_message(await outbox.get()))

    async def _heartbeat_loop(self) -> None:
        while True:
            self._period_changed.clear()
            self.report_progress()
            await wait_set(self._period_changed, self._period)

    async def _receive_loop(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        """Handle messages until the manager is deposed or misses three heartbeat periods; it sends once per period."""
        while True:
            received = await socket.receive(timeout=3 * self._period)
            if received.type not in (aiohttp.WSMsgType.BINARY, aiohttp.WSMsgType.TEXT):
                return
            message = decode_message(received.data)
            if isinstance(message, ManagerMessage) and not await self._handler.accepts_leader(message.term):
                return
            if isinstance(message, AssignmentsDelta):
                message = self._assembler.apply(message)
            if isinstance(message, Assignments):
                if message.heartbeat_period != self._period:
                    # An immediate heartbeat shows the managers when the new period starts.
                    self._period = message.heartbeat_period
                    self._period_changed.set()
                await self._handler.apply_assignments(message)
            elif isinstance(message, LogRequest):
                self._open_log(message)
            elif isinstance(message, LogCredit) and message.request_id in self._credits:
                for _ in range(message.frames):
                    self._credits[message.request_id].release()
            elif isinstance(message, LogCancel) and message.request_id in self._logs:
                self._logs[message.request_id].cancel()
            elif isinstance(message, StandaloneContainersRequest):
                self._attached_query = asyncio.create_task(self._report_attached(message, self._attached_query))

    async def _report_attached(self, request: StandaloneContainersRequest, previous: asyncio.Task[None] | None) -> None:
        """Respond to the request after the previous one has been served."""
        if previous is not None:
            await previous
        try:
            found = await self._handler.standalone_containers()
        except OSError as error:
            # No response is safer than a guess, because the manager may remove a network based on it.
            logger.warning("could not get the networks' containers from the engine: %s", error)
        else:
            self._send(StandaloneContainersResponse(request.request_id, tuple(sorted(found.items()))))

    def _open_log(self, request: LogRequest) -> None:
        if len(self._logs) >= LOG_STREAMS_MAX:
            problem = f"task {request.task_id}: its node has reached the limit of {LOG_STREAMS_MAX} log streams"
            self._send(LogFrame(request.request_id, end=True, error=problem))
            return
        credit = self._credits[request.request_id] = asyncio.Semaphore(LOG_WINDOW_FRAMES)
        stream = asyncio.create_task(self._stream_log(request, credit))
        self._logs[request.request_id] = stream
        stream.add_done_callback(lambda _: self._forget_log(request.request_id))

    def _forget_log(self, request_id: int) -> None:
        self._logs.pop(request_id, None)
        self._credits.pop(request_id, None)

    async def _stream_log(self, request: LogRequest, credit: asyncio.Semaphore) -> None:
        async for frame in self._handler.logs(request):
            if not frame.end:
                await credit.acquire()
            outbox = self._outbox
            if outbox is None:
                return
            # Blocking here applies backpressure to the log, so that it does not starve status reports.
            await outbox.put(frame)

    def _send(self, message: AgentMessage) -> None:
        if self._outbox is None:
            return
        try:
            self._outbox.put_nowait(message)
        except asyncio.QueueFull:
            logger.error("send queue is full because the manager is not reading: reconnecting")
            if self._attempt is not None:
                self._attempt.abort()


def _host(address: str) -> str:
    return address.rpartition(":")[0]
