"""The leader's end of the agent sessions: one WebSocket per agent, driven by `dispatch_rules`.

Only the leader holds sessions. When it loses leadership it closes them, and the agents connect to the next one. A
leader may not know that it was deposed: every message carries its term, and agents that have seen a later term reject
it.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any

from aiohttp import WSMsgType, web
from msgspec import Struct, field

from orchestrator import clock
from orchestrator.interfaces import SecretVault, Store
from orchestrator.manager.access import node_id_of
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.assignment_populator import AssignmentPopulator
from orchestrator.manager.attachment_broker import AttachmentBroker
from orchestrator.manager.broadcaster import AssignmentBroadcaster, Outbox
from orchestrator.manager.dispatch_rules import (
    DispatcherCore,
    Observations,
    Proposals,
    coalesce_reports,
    is_valid_hello,
)
from orchestrator.manager.group_commit import GroupCommit
from orchestrator.manager.log_broker import LogBroker
from orchestrator.model.errors import Unavailable
from orchestrator.model.limits import MAX_AGENT_MESSAGE_BYTES
from orchestrator.model.replacing import replace
from orchestrator.model.session import (
    AgentMessage,
    Heartbeat,
    Hello,
    LogFrame,
    ManagerMessage,
    StandaloneContainersResponse,
)
from orchestrator.state.codec import MessageEncoder, decode_message
from orchestrator.supervision import cancel_and_wait

logger = logging.getLogger(__name__)

SEND_FAILED = "cannot send assignments node=%s"

HELLO_TIMEOUT_S = 5.0
PENDING_HANDSHAKES_MAX = 4
REPORTS_MAX = 1000
"""The queue limit for one agent's uncommitted reports. A full queue applies backpressure to its socket."""


class _Connection(Struct, eq=False):
    session: AgentSession
    socket: web.WebSocketResponse
    outbox: Outbox = field(default_factory=Outbox)
    reports: asyncio.Queue[AgentMessage] = field(default_factory=lambda: asyncio.Queue(REPORTS_MAX))
    """Reports that are not committed yet."""

    @property
    def node_id(self) -> str:
        return self.session.node_id


class Dispatcher:
    """Accepts sessions while this manager is the leader."""

    def __init__(
        self,
        store: Store,
        observations: Observations,
        *,
        vault: SecretVault,
        wake_leader_loop: Callable[[], None],
        manager_addresses: Callable[[], tuple[str, ...]],
    ) -> None:
        self._store = store
        self._dispatch = DispatcherCore(
            lambda: store.state,
            store.now,
            observations,
            populate=AssignmentPopulator(store, vault, manager_addresses).populate,
            wake_controllers=wake_leader_loop,
        )
        self._broadcaster = AssignmentBroadcaster(self._dispatch.sync_catalog, self._update_callbacks)
        self._commits = GroupCommit(store)
        self._encoder = MessageEncoder()
        self._connections: dict[str, _Connection] = {}
        self._pending_handshakes: dict[str, int] = {}
        """By node id: the number of connections that have not sent their hello yet."""
        self.log_broker = LogBroker(self._send_to)
        self.attachment_broker = AttachmentBroker(self._send_to)
        self._background: set[asyncio.Future[Any]] = set()

    async def run(self) -> None:
        """Keep all agents up to date; close their sessions when this manager loses leadership."""
        unsubscribe = self._store.subscribe(self._state_changed)
        try:
            await self._broadcaster.run()
        finally:
            unsubscribe()
            await self._end_sessions()

    async def handle_session(self, request: web.Request) -> web.StreamResponse:
        """GET /session: serve the agent that the client certificate identifies."""
        node_id = node_id_of(request)
        if self._pending_handshakes.get(node_id, 0) >= PENDING_HANDSHAKES_MAX:
            return web.Response(status=429, text="too many sessions of this node are being opened")
        socket = web.WebSocketResponse(max_msg_size=MAX_AGENT_MESSAGE_BYTES)
        await socket.prepare(request)
        hello = await self._receive_hello(node_id, socket)
        if hello is not None:
            await self._serve(_Connection(AgentSession(node_id), socket), hello)
        return socket

    async def _serve(self, connection: _Connection, hello: Hello) -> None:
        node_id = connection.node_id
        previous = self._connections.pop(node_id, None)
        if previous is not None:
            # Close in the background: closing a half-open connection is slow.
            self._in_background(previous.socket.close(message=b"a newer session took over"))
        self._connections[node_id] = connection
        logger.info("session opened node=%s", node_id)
        tasks = [asyncio.create_task(loop(connection)) for loop in (self._send_loop, self._commit_loop)]
        try:
            await self._commit(self._dispatch.register(node_id, hello))
            self._broadcaster.request()
            await self._receive_loop(connection)
        except (Unavailable, ValueError) as error:
            # After a loss of quorum or a malformed message, the agent should reconnect.
            logger.warning("session aborted node=%s error=%s", node_id, error)
            await connection.socket.close()
        finally:
            await cancel_and_wait(*tasks)
            if self._connections.get(node_id) is connection:
                del self._connections[node_id]
            self.log_broker.node_disconnected(node_id)
            logger.info("session ended node=%s", node_id)

    async def _receive_hello(self, node_id: str, socket: web.WebSocketResponse) -> Hello | None:
        self._pending_handshakes[node_id] = self._pending_handshakes.get(node_id, 0) + 1
        try:
            received = await socket.receive(timeout=HELLO_TIMEOUT_S)
            if received.type not in (WSMsgType.BINARY, WSMsgType.TEXT):
                return None
            hello = decode_message(received.data)
        except (TimeoutError, ValueError) as error:
            logger.warning("no hello from node=%s: %s", node_id, error)
            hello = None
        finally:
            self._pending_handshakes[node_id] -= 1
            if not self._pending_handshakes[node_id]:
                del self._pending_handshakes[node_id]
        if not isinstance(hello, Hello) or not is_valid_hello(node_id, hello):
            logger.warning("rejected a session that did not identify itself as node %s", node_id)
            await socket.close(message=b"the first message must be this node's hello")
            return None
        if not hello.tracks_all_dns_clients:
            logger.warning("rejected node %s, whose swarmd is older than 0.1.0: upgrade it", node_id)
            await socket.close(message=b"this node's swarmd is too old")
            return None
        return hello

    async def _receive_loop(self, connection: _Connection) -> None:
        async for received in connection.socket:
            if received.type not in (WSMsgType.BINARY, WSMsgType.TEXT):
                return
            message = decode_message(received.data)
            if isinstance(message, LogFrame):
                self.log_broker.deliver(connection.node_id, message)
            elif isinstance(message, StandaloneContainersResponse):
                self.attachment_broker.deliver(connection.node_id, message)
            elif isinstance(message, Heartbeat):
                # A heartbeat commits nothing, so it bypasses the report queue.
                await self._commit(self._dispatch.receive(connection.node_id, message))
            elif isinstance(message, AgentMessage):
                await connection.reports.put(message)

    async def _commit_loop(self, connection: _Connection) -> None:
        """Commit the agent's reports in order. Reports that arrive during a commit are batched."""
        try:
            while True:
                reports = [await connection.reports.get()]
                while not connection.reports.empty():
                    reports.append(connection.reports.get_nowait())
                for message in coalesce_reports(reports):
                    await self._commit(self._dispatch.receive(connection.node_id, message))
        except Unavailable as error:
            # The agent should reconnect: its next hello contains all statuses.
            logger.warning("session aborted node=%s error=%s", connection.node_id, error)
            await connection.socket.close()

    async def _commit(self, proposals: Proposals) -> None:
        for actions in proposals:
            await self._commits.propose(actions)

    async def _send_loop(self, connection: _Connection) -> None:
        try:
            await self._push(connection)
        except Exception:
            # Close on any error: otherwise the agent would wait for assignments indefinitely.
            logger.exception(SEND_FAILED, connection.node_id)
            await connection.socket.close()

    async def _push(self, connection: _Connection) -> None:
        """Send assignments when they change, and at least once per period as the leader's heartbeat."""
        sent_at = clock.monotonic()
        while not connection.socket.closed:
            due_at = sent_at + self._dispatch.heartbeat_period
            update = await connection.outbox.next(due_at)
            if update is None:
                is_heartbeat_due = clock.monotonic() >= due_at
                update = self._dispatch.next_assignments(connection.session, is_heartbeat_due=is_heartbeat_due)
            if update is None:
                continue
            with connection.outbox.sending():
                await self._send(connection, update)
            sent_at = clock.monotonic()

    def _state_changed(self) -> None:
        if self._store.is_leader:
            self._broadcaster.request()
        else:
            self._in_background(self._end_sessions())

    def _update_callbacks(self) -> Iterator[Callable[[], bool]]:
        """Yield one callback per session, which queues the agent's pending update, if any."""
        for connection in list(self._connections.values()):
            if connection.node_id not in self._store.state.nodes:
                self._in_background(connection.socket.close(message=b"the node was removed"))
            yield partial(self._queue_update, connection)

    def _queue_update(self, connection: _Connection) -> bool:
        """Queue the agent's pending update. Most changes affect few nodes, so the other sessions are not woken."""
        try:
            return connection.outbox.offer(
                lambda: self._dispatch.next_assignments(connection.session, is_heartbeat_due=False)
            )
        except Exception:
            logger.exception(SEND_FAILED, connection.node_id)
            self._in_background(connection.socket.close())
            return False

    def _in_background(self, work: Coroutine[Any, Any, Any]) -> None:
        task = asyncio.ensure_future(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _end_sessions(self) -> None:
        sockets = [connection.socket for connection in self._connections.values()]
        await asyncio.gather(*(socket.close(message=b"this manager does not lead any more") for socket in sockets))

    async def _send_to(self, node_id: str, message: ManagerMessage) -> bool:
        connection = self._connections.get(node_id)
        if connection is not None:
            await self._send(connection, message)
        return connection is not None

    async def _send(self, connection: _Connection, message: ManagerMessage) -> None:
        try:
            term = self._store.leader_term
            if term is None:
                await connection.socket.close(message=b"this manager does not lead any more")
                return
            await connection.socket.send_bytes(self._encoder.encode(replace(message, term=term)))
        except (ConnectionError, RuntimeError) as error:
            logger.info("session lost node=%s error=%s", connection.node_id, error)
            await connection.socket.close()
