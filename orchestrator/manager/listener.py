"""The management port: accepts connections within limits, and closes those that stay unauthenticated.

aiohttp alone accepts every connection and waits indefinitely for its first request.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from typing import cast

from orchestrator import clock
from orchestrator.manager.connection_limit_rules import ConnectionLimits
from orchestrator.pki.authority import peer_identity
from orchestrator.supervision import cancel_and_wait

logger = logging.getLogger(__name__)

BACKLOG = 128
HANDSHAKE_TIMEOUT_S = 5.0
CONCURRENT_HANDSHAKES_MAX = 16
"""When a leader fails, all agents connect to its successor at once. Half a second spent only on TLS handshakes would
cost the successor its leadership."""
HANDSHAKE_STALL_S = 0.25
"""After this time, a stalled handshake releases its concurrency slot: the client may have died."""
UNAUTHENTICATED_LIFETIME_S = 90.0
"""The lifetime of an unauthenticated connection. It covers the timeouts of a join, which may wait for the demotion of
the node that it replaces."""
ACCEPT_RETRY_DELAY_S = 0.1


class Listener:
    """Creates a protocol with `factory` for every admitted connection.

    `tls` returns the current context, because certificates and roots are rotated.
    """

    def __init__(
        self,
        factory: Callable[[], asyncio.Protocol],
        tls: Callable[[], ssl.SSLContext],
        *,
        is_member_address: Callable[[str], bool],
    ) -> None:
        self._factory = factory
        self._tls = tls
        self._is_member_address = is_member_address
        self._limits = ConnectionLimits()
        self._handshake_slots = asyncio.Semaphore(CONCURRENT_HANDSHAKES_MAX)
        self._socket: socket.socket | None = None
        self._pause: asyncio.TimerHandle | None = None
        self._handshakes: set[asyncio.Task[None]] = set()

    @property
    def port(self) -> int:
        assert self._socket is not None
        return int(self._socket.getsockname()[1])

    def start(self, address: str, port: int) -> None:
        """Listen. Raises `OSError`."""
        self._socket = socket.create_server((address, port), backlog=BACKLOG)
        self._socket.setblocking(False)
        self._resume()

    async def close(self) -> None:
        """Stop listening. Established connections are left to their protocols."""
        if self._socket is None:
            return
        if self._pause is not None:
            self._pause.cancel()
        asyncio.get_running_loop().remove_reader(self._socket)
        await cancel_and_wait(*self._handshakes)
        self._socket.close()

    def _resume(self) -> None:
        assert self._socket is not None
        self._pause = None
        # Avoid `sock_accept`: when cancelled, it may drop a connection that it has accepted.
        asyncio.get_running_loop().add_reader(self._socket, self._accept)

    def _accept(self) -> None:
        assert self._socket is not None
        try:
            raw, (address, _) = self._socket.accept()
        except (BlockingIOError, InterruptedError, ConnectionAbortedError):
            return
        except OSError as error:
            logger.warning("could not accept a connection: %s", error)
            loop = asyncio.get_running_loop()
            loop.remove_reader(self._socket)
            self._pause = loop.call_later(ACCEPT_RETRY_DELAY_S, self._resume)
            return
        if not self._limits.admit(address, clock.monotonic(), is_member_address=self._is_member_address(address)):
            raw.close()
            return
        raw.setblocking(False)
        counted = _CountingProtocol(self._factory(), self._limits, address)
        handshake = asyncio.create_task(self._handshake(raw, counted))
        self._handshakes.add(handshake)

        def end(ended: asyncio.Task[None]) -> None:
            # Clean up in a callback, because a task that is cancelled before its first step runs none of its code.
            self._handshakes.discard(ended)
            if not counted.is_connected:
                self._limits.release(address, is_authenticated=False)
                raw.close()

        handshake.add_done_callback(end)

    async def _handshake(self, raw: socket.socket, counted: "_CountingProtocol") -> None:
        loop = asyncio.get_running_loop()
        async with self._handshake_slots:
            handshake = asyncio.create_task(
                loop.connect_accepted_socket(
                    lambda: counted, raw, ssl=self._tls(), ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S
                )
            )
            try:
                await asyncio.wait([handshake], timeout=HANDSHAKE_STALL_S)
            except asyncio.CancelledError:
                await cancel_and_wait(handshake)
                raise
        try:
            transport, _ = await handshake
        except (OSError, TimeoutError) as error:
            logger.debug("TLS handshake with %s failed: %s", counted.address, error)
            return
        if peer_identity(transport.get_extra_info("ssl_object")) is not None:
            counted.authenticate()
        else:
            loop.call_later(UNAUTHENTICATED_LIFETIME_S, transport.abort)


class _CountingProtocol(asyncio.Protocol):
    """A protocol wrapper that updates the connection limits when the connection closes."""

    def __init__(self, inner: asyncio.Protocol, limits: ConnectionLimits, address: str) -> None:
        self._inner = inner
        self._limits = limits
        self.address = address
        self._is_authenticated = False
        self._is_closed = False
        self.is_connected = False

    def authenticate(self) -> None:
        if not self._is_closed:
            self._is_authenticated = True
            self._limits.authenticate(self.address)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.is_connected = True
        # uvloop's transports are not subclasses of asyncio's.
        self._inner.connection_made(cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        self._inner.data_received(data)

    def eof_received(self) -> bool | None:
        return self._inner.eof_received()

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_closed = True
        self._limits.release(self.address, is_authenticated=self._is_authenticated)
        self._inner.connection_lost(exc)
