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

from orchestrator.api import memory_transport
from orchestrator.api.held_sockets import error_response
from orchestrator.api.http_head_rules import (
    END_OF_HEAD,
    MAX_HEAD_BYTES,
    MalformedHead,
    RequestHead,
    parse_request_head,
    with_connection_close,
)
from orchestrator.api.proxy_connections import ProxyConnection, SwarmApiBackend, UpgradeBackend

IsSwarmPath = Callable[[str, str], bool]
"""(method, path without query) -> whether our own API handles the request."""

HEAD_TIMEOUT_S = 30.0
KEEP_ALIVE_TIMEOUT_S = 60.0
"""How long an idle keep-alive connection stays open. Docker's clients close their idle connections after 30 s."""
SHUTDOWN_DELAY_S = 0.05
"""How long the proxy still accepts requests on open connections after shutdown begins."""
CONNECT_TIMEOUT_S = 5.0
LINGER_S = 5.0
"""How long a client may keep sending after the response has ended (RFC 9112, section 9.6: lingering close)."""
MAX_CONNECTIONS = 1024

logger = logging.getLogger(__name__)


class EngineProxy:
    """Listens on the node's API sockets, and reaches the engine through its Unix socket.

    `swarm_api_factory` is the protocol factory of our own API, which runs in this process.
    """

    def __init__(
        self,
        is_swarm_path: IsSwarmPath,
        swarm_api_factory: Callable[[], asyncio.Protocol],
        engine_socket: str,
        *,
        head_timeout_s: float = HEAD_TIMEOUT_S,
        keep_alive_timeout_s: float = KEEP_ALIVE_TIMEOUT_S,
        linger_s: float = LINGER_S,
        max_connections: int = MAX_CONNECTIONS,
    ) -> None:
        self.is_swarm_path = is_swarm_path
        self.swarm_api_factory = swarm_api_factory
        self.engine_socket = engine_socket
        self.head_timeout_s = head_timeout_s
        self.keep_alive_timeout_s = keep_alive_timeout_s
        self.linger_s = linger_s
        self._max_connections = max_connections
        self._servers: list[asyncio.Server] = []
        self._connections: dict[_ClientConnection, None] = {}
        self._all_closed = asyncio.Event()
        self.is_closing = False

    async def listen(self, listener: socket.socket) -> None:
        """Accept clients on this socket, including those already in its backlog."""
        # `create_unix_server` would unlink the socket file on close.
        server = await asyncio.get_running_loop().create_server(self._accept, sock=listener, backlog=MAX_CONNECTIONS)
        self._servers.append(server)

    async def close(self, *, grace_s: float = 0.0) -> None:
        """Stop listening, wait up to `grace_s` for in-flight requests, and close the remaining connections."""
        self.is_closing = True
        for server in self._servers:
            server.close()
        if self._connections and grace_s:
            # The next request may already be in flight on an idle connection.
            await asyncio.sleep(min(SHUTDOWN_DELAY_S, grace_s))
        for connection in list(self._connections):
            connection.close_if_idle()
        if self._connections and grace_s:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace_s):
                    await self._all_closed.wait()
        for connection in list(self._connections):
            connection.abort()
        if self._connections:
            await self._all_closed.wait()
        for server in self._servers:
            await server.wait_closed()
        self._servers.clear()

    @property
    def is_full(self) -> bool:
        """Whether the number of connections exceeds the limit."""
        return len(self._connections) > self._max_connections

    def register(self, connection: "_ClientConnection") -> None:
        """Register a new client connection."""
        self._connections[connection] = None
        self._all_closed.clear()
        if self.is_full:
            # Evict an idle connection to make room.
            any(other.close_if_idle() for other in list(self._connections))

    def unregister(self, connection: "_ClientConnection") -> None:
        """Unregister a closed client connection."""
        self._connections.pop(connection, None)
        if not self._connections:
            self._all_closed.set()

    def _accept(self) -> "_ClientConnection":
        return _ClientConnection(self)


class _Phase(Enum):
    HEAD = auto()
    """Buffering the request head."""
    CONNECTING = auto()
    """The head is complete; the backend is not connected yet."""
    EXCHANGE = auto()
    """Copying the request body and the response. Another request may follow."""
    SPLICED = auto()
    """Copying raw bytes or, if the request was rejected, discarding further input."""


class _ClientConnection(ProxyConnection):
    """A client connection: buffers the request head, selects the backend, then splices the two.

    After an exchange with our own API, that backend stays connected for the next request.
    """

    def __init__(self, proxy: EngineProxy) -> None:
        super().__init__()
        self._proxy = proxy
        self._phase = _Phase.HEAD
        self._is_upgrade = False
        self._buffer = bytearray()
        self._body_remaining = 0
        """The number of request body bytes that the current exchange has yet to receive."""
        self._is_response_complete = False
        self._timer: asyncio.TimerHandle | None = None
        self._connecting: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._proxy.register(self)
        self._expect_head(self._proxy.head_timeout_s)
        if self._proxy.is_full:
            self._reject(HTTPStatus.SERVICE_UNAVAILABLE, "too many connections")

    def data_received(self, data: bytes) -> None:
        if self._phase is _Phase.SPLICED:
            super().data_received(data)
            return
        if self._phase is _Phase.HEAD and self.peer is not None and not self._buffer:
            # A later request on a keep-alive connection has the same header timeout as the first.
            self._expect_head(self._proxy.head_timeout_s)
        searched = max(0, len(self._buffer) - len(END_OF_HEAD))
        self._buffer += data
        if self._phase is _Phase.HEAD:
            self._parse_head(searched)
        elif self._phase is _Phase.EXCHANGE:
            self._forward_body()

    def close_if_idle(self) -> bool:
        """Close the connection if it is idle between requests, and return whether it was."""
        is_idle = self._phase is _Phase.HEAD and self.peer is not None and not self._buffer
        if is_idle and self.transport is not None:
            self.transport.close()
            self._proxy.unregister(self)
        return is_idle

    def write(self, data: bytes) -> None:
        super().write(data)
        if self.transport is not None and self.transport.is_closing() and self.peer is not None:
            # The client has disconnected. Discarding data exerts no backpressure, so the backend would run to
            # completion.
            self.peer.peer_lost()

    @property
    def is_last_response(self) -> bool:
        return self._proxy.is_closing

    def response_complete(self) -> None:
        self._is_response_complete = True
        self._finish_exchange()

    def close_after_response(self) -> None:
        self._phase = _Phase.SPLICED
        if self._buffer:
            super().data_received(bytes(self._buffer))
            self._buffer.clear()
        self.resume_reading()

    def _parse_head(self, searched: int = 0) -> None:
        if self._buffer.startswith((b"\r", b"\n")):
            # Some clients follow a body with an empty line that Content-Length excludes (RFC 9112, section 2.2).
            self._buffer = self._buffer.lstrip(b"\r\n")
            searched = 0
        if not self._buffer:
            return
        end = self._buffer.find(END_OF_HEAD, searched)
        if end >= 0:
            self._route(end + len(END_OF_HEAD))
        elif len(self._buffer) > MAX_HEAD_BYTES:
            self._reject(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, "request head too large")
        elif not self._buffer[:1].isalpha():
            self._reject(HTTPStatus.BAD_REQUEST, "malformed HTTP request")

    def eof_received(self) -> bool | None:
        if self._phase is _Phase.CONNECTING:
            # A client that half-closes before the backend is connected still expects a response.
            self.at_eof = True
            return True
        if self._phase is _Phase.EXCHANGE and not self._body_remaining:
            # So does a client that half-closes after its request. Only a write reveals a full disconnect.
            self.at_eof = True
            self._linger()
            return True
        return super().eof_received()

    def half_close(self) -> None:
        if self.close_if_idle():
            return
        super().half_close()
        # After an upgrade, the client may keep sending as long as the backend reads.
        if not self._is_upgrade:
            self._linger()

    def peer_lost(self) -> None:
        self.close_if_idle()
        self.peer, self._phase = None, _Phase.SPLICED
        self.resume_reading()
        super().half_close()
        self._linger()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._stop_timer()
        if self._connecting is not None:
            self._connecting.cancel()
        self._proxy.unregister(self)

    def _route(self, head_bytes: int) -> None:
        self._stop_timer()
        try:
            if head_bytes > MAX_HEAD_BYTES:
                raise MalformedHead("request head too large")
            head = parse_request_head(bytes(self._buffer[:head_bytes]))
            is_swarm_path = self._proxy.is_swarm_path(head.method, head.path)
            can_keep_alive = is_swarm_path and head.body_bytes is not None
            request_head = head.raw if head.is_upgrade or can_keep_alive else with_connection_close(head.raw)
        except MalformedHead as error:
            self._reject(HTTPStatus.BAD_REQUEST, str(error))
            return
        del self._buffer[:head_bytes]
        self._is_upgrade = head.is_upgrade
        if can_keep_alive and isinstance(self.peer, SwarmApiBackend):
            self._exchange(self.peer, head)
            return
        self._close_backend()
        backend = (
            SwarmApiBackend(self) if can_keep_alive else UpgradeBackend() if head.is_upgrade else ProxyConnection()
        )
        if not is_swarm_path:
            self._phase = _Phase.CONNECTING
            assert self.transport is not None
            self.transport.pause_reading()
            self._connecting = asyncio.get_running_loop().create_task(self._connect(backend, request_head))
            return
        memory_transport.connect(backend, self._proxy.swarm_api_factory())
        if isinstance(backend, SwarmApiBackend):
            self._exchange(backend, head)
        else:
            self._splice(backend, request_head)

    def _close_backend(self) -> None:
        """Close the backend connection that earlier requests used."""
        backend, self.peer = self.peer, None
        if backend is not None:
            backend.peer = None
            backend.abort()

    async def _connect(self, backend: ProxyConnection, request_head: bytes) -> None:
        path = self._proxy.engine_socket
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await asyncio.get_running_loop().create_unix_connection(lambda: backend, path)
        except (OSError, TimeoutError) as error:
            logger.warning("Docker API backend is unreachable", extra={"socket": path, "error": str(error)})
            self._reject(
                HTTPStatus.SERVICE_UNAVAILABLE,
                f"Cannot connect to the Docker daemon at unix://{path}. Is the docker daemon running?",
            )
            return
        if self.transport is None or self.transport.is_closing():
            backend.abort()
        else:
            self._splice(backend, request_head)

    def _exchange(self, backend: SwarmApiBackend, head: RequestHead) -> None:
        self._phase, self._is_response_complete, self._body_remaining = _Phase.EXCHANGE, False, head.body_bytes or 0
        self.peer, backend.peer = backend, self
        backend.expect_response(head.method)
        backend.write(head.raw)
        self.resume_reading()
        self._forward_body()
        if self.at_eof:
            backend.half_close()

    def _forward_body(self) -> None:
        """Forward the buffered part of the request body. Any further bytes are a pipelined request, which must wait."""
        body = bytes(self._buffer[: self._body_remaining])
        if body:
            del self._buffer[: len(body)]
            self._body_remaining -= len(body)
            super().data_received(body)
            self._finish_exchange()
        if self._buffer and self._phase is _Phase.EXCHANGE and self.transport is not None:
            self.transport.pause_reading()

    def _finish_exchange(self) -> None:
        """Start reading the next request, if the current request and its response are complete."""
        if self._body_remaining or not self._is_response_complete or self.transport is None:
            return
        if self.at_eof or self._proxy.is_closing:
            self.transport.close()
            return
        self._phase = _Phase.HEAD
        self._expect_head(self._proxy.keep_alive_timeout_s)
        self.resume_reading()
        if self._buffer:
            self._parse_head()

    def _splice(self, backend: ProxyConnection, request_head: bytes) -> None:
        self._phase = _Phase.SPLICED
        self.peer, backend.peer = backend, self
        backend.write(request_head + bytes(self._buffer))
        self._buffer.clear()
        if self.at_eof:
            backend.half_close()
        self.resume_reading()

    def _expect_head(self, timeout_s: float) -> None:
        self._stop_timer()
        self._timer = asyncio.get_running_loop().call_later(timeout_s, self._on_head_timeout)

    def _on_head_timeout(self) -> None:
        if self._buffer:
            self._reject(HTTPStatus.REQUEST_TIMEOUT, "timed out reading the request headers")
        elif self.transport is not None:
            self.transport.close()

    def _reject(self, status: HTTPStatus, message: str) -> None:
        """Respond with an error in Docker's format, and close once the client has had time to read it."""
        self._stop_timer()
        self._close_backend()
        self._phase = _Phase.SPLICED
        self._buffer.clear()
        self.write(error_response(f"{status.value} {status.phrase}", message))
        self.resume_reading()
        self.half_close()

    def _linger(self) -> None:
        if self.transport is None or self.transport.is_closing() or self._timer is not None:
            return
        self._timer = asyncio.get_running_loop().call_later(self._proxy.linger_s, self.transport.close)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
