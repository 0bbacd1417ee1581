"""The listener on the Raft port, which unauthenticated peers can also reach.

PySyncObj's own listener reads from a connection as long as bytes arrive, buffers up to two gigabytes for one message,
keeps idle connections forever, and stops listening permanently after one failed accept. Here a peer that has not yet
authenticated gets little memory and little time, and only a few such peers are accepted at once.
"""

import logging
import socket
from collections.abc import Callable

from msgspec import Struct
from pysyncobj.monotonic import monotonic
from pysyncobj.poller import POLL_EVENT_TYPE
from pysyncobj.tcp_connection import TcpConnection

from orchestrator.raft.poller import EpollPoller
from orchestrator.raft.tls_socket import TlsSocket

logger = logging.getLogger(__name__)

HANDSHAKE_BYTES_MAX = 4096
"""How much a peer may send before it is trusted: only its address. OpenSSL limits what comes before that."""
PENDING_MAX = 64
PENDING_PER_ADDRESS_MAX = 8
"""A manager needs one connection, and a second if it reconnects before the old connection is known to be dead."""
BACKLOG = 64
ACCEPT_BATCH_MAX = 16


class _Pending(Struct, frozen=True):
    address: str
    since: float
    tls: TlsSocket


class BoundedServer:
    """Replaces PySyncObj's `TcpServer`, whose transport calls `bind` and `unbind`."""

    def __init__(
        self,
        poller: EpollPoller,
        host: str,
        port: int,
        on_connection: Callable[[TcpConnection], None],
        *,
        buffer_sizes: tuple[int, int],
        timeout: float,
        wrap_tls: Callable[[socket.socket], TlsSocket],
    ) -> None:
        """`wrap_tls` wraps an accepted socket in TLS, and limits what an untrusted peer may send."""
        self._wrap_tls = wrap_tls
        self._poller = poller
        self._endpoint = (host, port)
        self._on_connection = on_connection
        self._send_buffer, self._receive_buffer = buffer_sizes
        self._timeout = timeout
        self._listener: socket.socket | None = None
        self._pending: dict[TcpConnection, _Pending] = {}

    def bind(self) -> None:
        """Listen. Raises `OSError`."""
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            # Accepted sockets inherit it. Set later, it would not limit the first TCP window.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self._send_buffer)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self._receive_buffer)
            listener.setblocking(False)
            listener.bind(self._endpoint)
            listener.listen(BACKLOG)
        except OSError:
            listener.close()
            raise
        self._listener = listener
        self._poller.subscribe(listener.fileno(), self._accept, POLL_EVENT_TYPE.READ | POLL_EVENT_TYPE.ERROR)

    def unbind(self) -> None:
        listener, self._listener = self._listener, None
        if listener is not None:
            self._poller.unsubscribe(listener.fileno())
            listener.close()

    def peer_of(self, connection: TcpConnection) -> tuple[str, str]:
        """The node id in the certificate of a pending connection, and its IPv4 address.

        The id is "" before the handshake, and both are "" if the connection is not pending.
        """
        pending = self._pending.get(connection)
        return ("", "") if pending is None else (pending.tls.peer, pending.address)

    def mark_authenticated(self, connection: TcpConnection) -> None:
        """Accept the peer as the manager that it claims to be."""
        pending = self._pending.pop(connection, None)
        if pending is not None:
            pending.tls.mark_authenticated()

    def forget(self, connection: TcpConnection) -> None:
        """Stop tracking a closed connection."""
        self._pending.pop(connection, None)

    def expire(self, now: float) -> None:
        """Close connections that did not authenticate in time. `now` is on the monotonic clock."""
        for connection, pending in list(self._pending.items()):
            if now - pending.since > self._timeout:
                connection.disconnect()

    def _accept(self, descriptor: int, event: int) -> None:
        del descriptor, event
        for _ in range(ACCEPT_BATCH_MAX):
            if self._listener is None:
                return
            try:
                raw, (address, _) = self._listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                # The next accept may succeed: an unauthenticated peer must not be able to close the port.
                logger.warning("could not accept a connection on the raft port: %s", error)
                return
            self._start_handshake(raw, address)

    def _start_handshake(self, raw: socket.socket, address: str) -> None:
        if sum(pending.address == address for pending in self._pending.values()) >= PENDING_PER_ADDRESS_MAX:
            raw.close()
            return
        if len(self._pending) >= PENDING_MAX:
            next(iter(self._pending)).disconnect()
        raw.setblocking(False)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            tls = self._wrap_tls(raw)
        except OSError:  # the peer has disconnected
            raw.close()
            return
        connection = TcpConnection(
            poller=self._poller,
            socket=tls,
            timeout=self._timeout,
            sendBufferSize=self._send_buffer,
            recvBufferSize=self._receive_buffer,
        )
        self._pending[connection] = _Pending(address, monotonic(), tls)
        self._on_connection(connection)
