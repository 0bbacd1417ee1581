"""The connection ends that the proxy splices: the client's, the engine's, and our own API's."""

import asyncio
import logging
import math
from http import HTTPStatus
from typing import Protocol, cast

from orchestrator.api.http_head_rules import (
    END_OF_HEAD,
    MAX_HEAD_BYTES,
    MalformedHead,
    response_body_bytes,
    response_status,
    with_connection_close,
)

_BUFFER_BYTES = 1024 * 1024
"""The write buffer's high-water mark. Above it, the proxy stops reading from the sender."""

logger = logging.getLogger(__name__)


class ProxyConnection(asyncio.Protocol):
    """One end of a spliced connection. It copies what it reads to its peer, with backpressure."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.peer: ProxyConnection | None = None
        self.at_eof = False
        """Whether this side's input has reached EOF."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are not subclasses of asyncio's.
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=_BUFFER_BYTES)

    def data_received(self, data: bytes) -> None:
        # Without a peer, data is read and discarded, so that EOF is still detected.
        if self.peer is not None:
            self.peer.write(data)

    def write(self, data: bytes) -> None:
        """Write data that the peer has read."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)

    def half_close(self) -> None:
        """Half-close this side after the peer has reached EOF. The remote end may keep sending."""
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        if self.at_eof or not transport.can_write_eof():
            transport.close()
        else:
            transport.write_eof()

    def eof_received(self) -> bool | None:
        self.at_eof = True
        peer = self.peer
        if peer is None:
            return None
        peer.half_close()
        # Close when both directions have ended, or if this transport does not support half-close.
        return not peer.at_eof and self.transport is not None and self.transport.can_write_eof()

    def connection_lost(self, exc: Exception | None) -> None:
        self.at_eof = True
        peer, self.peer = self.peer, None
        if peer is not None:
            peer.peer_lost()

    def peer_lost(self) -> None:
        """Flush and close this side after the peer's connection was lost."""
        self.peer = None
        if self.transport is not None:
            self.transport.close()

    def pause_writing(self) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.peer is not None:
            self.peer.resume_reading()

    def resume_reading(self) -> None:
        """Resume reading after the receiver has caught up."""
        if self.transport is not None and not self.transport.is_closing() and not self.at_eof:
            self.transport.resume_reading()

    def abort(self) -> None:
        """Close the connection immediately."""
        if self.transport is not None:
            self.transport.abort()


class HeadReader(ProxyConnection):
    """A backend side that parses each response head before forwarding it."""

    def __init__(self) -> None:
        super().__init__()
        self._buffer = bytearray()
        self.remaining: float | None = None
        """The number of response bytes that remain; None until the head is complete."""

    def data_received(self, data: bytes) -> None:
        if self.remaining is None:
            self._buffer += data
            end = self._buffer.find(END_OF_HEAD)
            if end < 0 and len(self._buffer) <= MAX_HEAD_BYTES:
                return
            head_bytes = end + len(END_OF_HEAD)
            head, data = bytes(self._buffer[:head_bytes]), bytes(self._buffer[head_bytes:])
            self._buffer.clear()
            head, self.remaining = self.head_received(head)
            super().data_received(head)
        if data:
            super().data_received(data)
        self.remaining -= len(data)

    def head_received(self, head: bytes) -> tuple[bytes, float]:
        """Return the head to forward to the client, and the number of bytes that follow it."""
        raise NotImplementedError


class UpgradeBackend(HeadReader):
    """The backend side of an upgrade request. If the upgrade is rejected, the response gets `Connection: close`."""

    def head_received(self, head: bytes) -> tuple[bytes, float]:
        try:
            if response_status(head) != HTTPStatus.SWITCHING_PROTOCOLS:
                head = with_connection_close(head)
        except MalformedHead:
            logger.warning("invalid HTTP response from the backend")
        return head, math.inf


class Client(Protocol):
    """The client side's interface to `SwarmApiBackend`."""

    @property
    def is_last_response(self) -> bool:
        """Whether the connection closes after this exchange. Unless the client is notified, its next request is
        lost."""
        ...

    def response_complete(self) -> None:
        """Called when the response of the current exchange is complete."""
        ...

    def close_after_response(self) -> None:
        """Called for a response of unknown length: this exchange is the last, and ends when the backend closes."""
        ...


class SwarmApiBackend(HeadReader):
    """The backend side for our own API. It tracks where each response ends, so that the connection can be reused."""

    def __init__(self, client: Client) -> None:
        super().__init__()
        self._client = client
        self._method = ""
        """The method of the current request."""

    def expect_response(self, method: str) -> None:
        """Prepare for the response to a request with this method."""
        self._method, self.remaining = method, None

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if self.remaining is not None and self.remaining <= 0:
            self._client.response_complete()

    def head_received(self, head: bytes) -> tuple[bytes, float]:
        try:
            body_bytes = response_body_bytes(head, self._method)
        except MalformedHead:
            body_bytes = None
        if body_bytes is None:
            self._client.close_after_response()
            return head, math.inf
        return with_connection_close(head) if self._client.is_last_response else head, body_bytes
