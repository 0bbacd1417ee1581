"""The front end of a node's Docker API: reads the request headers and routes the client to our API or the engine.

The proxy then copies bytes unchanged in both directions, so everything in the engine's API works (hijacked exec and
attach, uploads, followed logs, events, file copies). It never reads bodies, and holds no more than one buffer per
direction.

The next request on a connection might be for the other backend, so the proxy must know where a request and its response
end. It knows this for our own API unless the response is a stream, and keeps those connections alive. All other
connections carry one request, which is forwarded with `Connection: close`. That is not possible for an upgrade; if the
backend rejects the upgrade, the response gets `Connection: close` instead.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from enum import Enum, auto
from http import HTTPStatus

from orchestrator.api import direct_link
from orchestrator.api.held_sockets import error_answer
from orchestrator.api.http_head_rules import (
    END_OF_HEAD,
    MAX_HEAD_BYTES,
    MalformedHead,
    RequestHead,
    parse_request_head,
    with_connection_close,
)
from orchestrator.api.spliced_sides import OwnBackend, Side, UpgradeBackend

IsOurs = Callable[[str, str], bool]
"""(method, path without query) -> whether our own API answers it."""

HEAD_DEADLINE_S = 30.0
KEPT_S = 60.0
"""How long a connection waits for its next request. Docker's clients give up their own after 30 s."""
FAREWELL_S = 0.05
"""How long an ending proxy still takes requests on connections that it has."""
CONNECT_DEADLINE_S = 5.0
LINGER_S = 5.0
"""How long a client may go on sending after the answer has ended (RFC 9112, section 9.6: lingering close)."""
MAX_CONNECTIONS = 1024

logger = logging.getLogger(__name__)


class EngineProxy:
    """Listens on the node's API sockets. The engine is at a unix socket.

    `serve_own` makes a protocol that serves our own API to one client in this process.
    """

    def __init__(
        self,
        is_ours: IsOurs,
        serve_own: Callable[[], asyncio.Protocol],
        engine_socket: str,
        *,
        head_deadline_s: float = HEAD_DEADLINE_S,
        kept_s: float = KEPT_S,
        linger_s: float = LINGER_S,
        max_connections: int = MAX_CONNECTIONS,
    ) -> None:
        self.is_ours = is_ours
        self.serve_own = serve_own
        self.engine_socket = engine_socket
        self.head_deadline_s = head_deadline_s
        self.kept_s = kept_s
        self.linger_s = linger_s
        self._max_connections = max_connections
        self._servers: list[asyncio.Server] = []
        self._connections: dict[_ClientSide, None] = {}
        self._none_left = asyncio.Event()
        self.is_closing = False

    async def listen(self, listener: socket.socket) -> None:
        """Accept clients on this socket, including those that are waiting already."""
        # `create_unix_server` would remove the socket's file at the end.
        server = await asyncio.get_running_loop().create_server(self._accept, sock=listener, backlog=MAX_CONNECTIONS)
        self._servers.append(server)

    async def close(self, *, grace_s: float = 0.0) -> None:
        """Stop listening, give running requests this long to end, and close the remaining connections."""
        self.is_closing = True
        for server in self._servers:
            server.close()
        if self._connections and grace_s:
            # On a connection that waits, the next request may be under way already.
            await asyncio.sleep(min(FAREWELL_S, grace_s))
        for connection in list(self._connections):
            connection.close_if_idle()
        if self._connections and grace_s:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace_s):
                    await self._none_left.wait()
        for connection in list(self._connections):
            connection.abort()
        if self._connections:
            await self._none_left.wait()
        for server in self._servers:
            await server.wait_closed()
        self._servers.clear()

    @property
    def is_full(self) -> bool:
        """Whether one more connection would be too many."""
        return len(self._connections) > self._max_connections

    def opened(self, connection: "_ClientSide") -> None:
        """A client has connected."""
        self._connections[connection] = None
        self._none_left.clear()
        if self.is_full:
            # One that only waits makes room.
            any(other.close_if_idle() for other in list(self._connections))

    def closed(self, connection: "_ClientSide") -> None:
        """A client's connection is gone."""
        self._connections.pop(connection, None)
        if not self._connections:
            self._none_left.set()

    def _accept(self) -> "_ClientSide":
        return _ClientSide(self)


class _Phase(Enum):
    HEAD = auto()
    """Collecting the request's head."""
    CONNECTING = auto()
    """The head is complete; the backend is not connected yet."""
    EXCHANGE = auto()
    """The rest of the request, and its answer, are copied. After them, the next head may come."""
    SPLICED = auto()
    """Bytes are copied; or the request was refused, and further input is dropped."""


class _ClientSide(Side):
    """A client's connection: collects the head, finds the backend, then splices.

    After an exchange with our own API, that backend stays connected for the next one.
    """

    def __init__(self, proxy: EngineProxy) -> None:
        super().__init__()
        self._proxy = proxy
        self._phase = _Phase.HEAD
        self._is_upgrade = False
        self._collected = bytearray()
        self._body_left = 0
        """In an exchange: how much of the request's body has yet to come."""
        self._is_answered = False
        self._timer: asyncio.TimerHandle | None = None
        self._connecting: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._proxy.opened(self)
        self._expect_head(self._proxy.head_deadline_s)
        if self._proxy.is_full:
            self._refuse(HTTPStatus.SERVICE_UNAVAILABLE, "too many connections")

    def data_received(self, data: bytes) -> None:
        if self._phase is _Phase.SPLICED:
            super().data_received(data)
            return
        if self._phase is _Phase.HEAD and self.peer is not None and not self._collected:
            # The next request on a connection that was kept has as much time as the first.
            self._expect_head(self._proxy.head_deadline_s)
        searched = max(0, len(self._collected) - len(END_OF_HEAD))
        self._collected += data
        if self._phase is _Phase.HEAD:
            self._look_for_head(searched)
        elif self._phase is _Phase.EXCHANGE:
            self._pass_body()

    def close_if_idle(self) -> bool:
        """Close a connection that waits for its next request; returns whether it does."""
        is_idle = self._phase is _Phase.HEAD and self.peer is not None and not self._collected
        if is_idle and self.transport is not None:
            self.transport.close()
            self._proxy.closed(self)
        return is_idle

    def write(self, data: bytes) -> None:
        super().write(data)
        if self.transport is not None and self.transport.is_closing() and self.peer is not None:
            # The client has left. Nothing slows down a backend whose data is dropped, so it would go on to the end.
            self.peer.peer_lost()

    @property
    def is_last_answer(self) -> bool:
        return self._proxy.is_closing

    def answered(self) -> None:
        self._is_answered = True
        self._go_on()

    def end_with_answer(self) -> None:
        self._phase = _Phase.SPLICED
        if self._collected:
            super().data_received(bytes(self._collected))
            self._collected.clear()
        self.resume_reading()

    def _look_for_head(self, searched: int = 0) -> None:
        if self._collected.startswith((b"\r", b"\n")):
            # Some clients end a body with an empty line that they do not count (RFC 9112, section 2.2).
            self._collected = self._collected.lstrip(b"\r\n")
            searched = 0
        if not self._collected:
            return
        end = self._collected.find(END_OF_HEAD, searched)
        if end >= 0:
            self._route(end + len(END_OF_HEAD))
        elif len(self._collected) > MAX_HEAD_BYTES:
            self._refuse(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, "request head too large")
        elif not self._collected[:1].isalpha():
            self._refuse(HTTPStatus.BAD_REQUEST, "malformed HTTP request")

    def eof_received(self) -> bool | None:
        if self._phase is _Phase.CONNECTING:
            # A client that ends its stream before the backend is connected still expects an answer.
            self.has_ended = True
            return True
        if self._phase is _Phase.EXCHANGE and not self._body_left:
            # So does one that ends it after its request. It may also have left: that shows only when we write.
            self.has_ended = True
            self._linger()
            return True
        return super().eof_received()

    def end_output(self) -> None:
        if self.close_if_idle():
            return
        super().end_output()
        # After an upgrade the client may go on sending as long as the backend reads.
        if not self._is_upgrade:
            self._linger()

    def peer_lost(self) -> None:
        self.close_if_idle()
        self.peer, self._phase = None, _Phase.SPLICED
        self.resume_reading()
        super().end_output()
        self._linger()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._stop_timer()
        if self._connecting is not None:
            self._connecting.cancel()
        self._proxy.closed(self)

    def _route(self, head_bytes: int) -> None:
        self._stop_timer()
        try:
            if head_bytes > MAX_HEAD_BYTES:
                raise MalformedHead("request head too large")
            head = parse_request_head(bytes(self._collected[:head_bytes]))
            is_ours = self._proxy.is_ours(head.method, head.path)
            can_go_on = is_ours and head.body_bytes is not None
            first = head.raw if head.is_upgrade or can_go_on else with_connection_close(head.raw)
        except MalformedHead as error:
            self._refuse(HTTPStatus.BAD_REQUEST, str(error))
            return
        del self._collected[:head_bytes]
        self._is_upgrade = head.is_upgrade
        if can_go_on and isinstance(self.peer, OwnBackend):
            self._exchange(self.peer, head)
            return
        self._leave_backend()
        backend = OwnBackend(self) if can_go_on else UpgradeBackend() if head.is_upgrade else Side()
        if not is_ours:
            self._phase = _Phase.CONNECTING
            assert self.transport is not None
            self.transport.pause_reading()
            self._connecting = asyncio.get_running_loop().create_task(self._connect(backend, first))
            return
        direct_link.connect(backend, self._proxy.serve_own())
        if isinstance(backend, OwnBackend):
            self._exchange(backend, head)
        else:
            self._splice(backend, first)

    def _leave_backend(self) -> None:
        """Close the connection with the backend of earlier requests."""
        backend, self.peer = self.peer, None
        if backend is not None:
            backend.peer = None
            backend.abort()

    async def _connect(self, backend: Side, first: bytes) -> None:
        path = self._proxy.engine_socket
        try:
            async with asyncio.timeout(CONNECT_DEADLINE_S):
                await asyncio.get_running_loop().create_unix_connection(lambda: backend, path)
        except (OSError, TimeoutError) as error:
            logger.warning("Docker API backend is unreachable", extra={"socket": path, "error": str(error)})
            self._refuse(
                HTTPStatus.SERVICE_UNAVAILABLE,
                f"Cannot connect to the Docker daemon at unix://{path}. Is the docker daemon running?",
            )
            return
        if self.transport is None or self.transport.is_closing():
            backend.abort()
        else:
            self._splice(backend, first)

    def _exchange(self, backend: OwnBackend, head: RequestHead) -> None:
        self._phase, self._is_answered, self._body_left = _Phase.EXCHANGE, False, head.body_bytes or 0
        self.peer, backend.peer = backend, self
        backend.expect_answer(head.method)
        backend.write(head.raw)
        self.resume_reading()
        self._pass_body()
        if self.has_ended:
            backend.end_output()

    def _pass_body(self) -> None:
        """Pass on what has come of the request's body. What follows it is the next request, and waits for its turn."""
        body = bytes(self._collected[: self._body_left])
        if body:
            del self._collected[: len(body)]
            self._body_left -= len(body)
            super().data_received(body)
            self._go_on()
        if self._collected and self._phase is _Phase.EXCHANGE and self.transport is not None:
            self.transport.pause_reading()

    def _go_on(self) -> None:
        """Wait for the next request, if this one and its answer are complete."""
        if self._body_left or not self._is_answered or self.transport is None:
            return
        if self.has_ended or self._proxy.is_closing:
            self.transport.close()
            return
        self._phase = _Phase.HEAD
        self._expect_head(self._proxy.kept_s)
        self.resume_reading()
        if self._collected:
            self._look_for_head()

    def _splice(self, backend: Side, first: bytes) -> None:
        self._phase = _Phase.SPLICED
        self.peer, backend.peer = backend, self
        backend.write(first + bytes(self._collected))
        self._collected.clear()
        if self.has_ended:
            backend.end_output()
        self.resume_reading()

    def _expect_head(self, deadline_s: float) -> None:
        self._stop_timer()
        self._timer = asyncio.get_running_loop().call_later(deadline_s, self._head_is_late)

    def _head_is_late(self) -> None:
        if self._collected:
            self._refuse(HTTPStatus.REQUEST_TIMEOUT, "timed out reading the request headers")
        elif self.transport is not None:
            self.transport.close()

    def _refuse(self, status: HTTPStatus, message: str) -> None:
        """Answer with an error in Docker's format, and close when the client has had time to read it."""
        self._stop_timer()
        self._leave_backend()
        self._phase = _Phase.SPLICED
        self._collected.clear()
        self.write(error_answer(f"{status.value} {status.phrase}", message))
        self.resume_reading()
        self.end_output()

    def _linger(self) -> None:
        if self.transport is None or self.transport.is_closing() or self._timer is not None:
            return
        self._timer = asyncio.get_running_loop().call_later(self._proxy.linger_s, self.transport.close)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
