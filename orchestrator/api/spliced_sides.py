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
    answer_body_bytes,
    response_status,
    with_connection_close,
)

_BUFFER_BYTES = 1024 * 1024
"""Data that the receiver has not accepted yet. With more than this, the proxy stops reading from the sender."""

logger = logging.getLogger(__name__)


class Side(asyncio.Protocol):
    """One end of a spliced connection. It writes what it reads to its peer, as fast as the peer accepts it."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.peer: Side | None = None
        self.has_ended = False
        """Nothing more will be read from here."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are not subclasses of asyncio's.
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=_BUFFER_BYTES)

    def data_received(self, data: bytes) -> None:
        # If the peer has gone, data is dropped, so that the end of the stream is still noticed.
        if self.peer is not None:
            self.peer.write(data)

    def write(self, data: bytes) -> None:
        """Write what the other side has read."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)

    def end_output(self) -> None:
        """The other side has ended its stream: end this one's output. This side may go on sending."""
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        if self.has_ended or not transport.can_write_eof():
            transport.close()
        else:
            transport.write_eof()

    def eof_received(self) -> bool | None:
        self.has_ended = True
        peer = self.peer
        if peer is None:
            return None
        peer.end_output()
        # Close when both directions have ended, or if this transport cannot be half open.
        return not peer.has_ended and self.transport is not None and self.transport.can_write_eof()

    def connection_lost(self, exc: Exception | None) -> None:
        self.has_ended = True
        peer, self.peer = self.peer, None
        if peer is not None:
            peer.peer_lost()

    def peer_lost(self) -> None:
        """The other connection is gone: write what is left, and close."""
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
        """Continue reading, after the receiver has caught up."""
        if self.transport is not None and not self.transport.is_closing() and not self.has_ended:
            self.transport.resume_reading()

    def abort(self) -> None:
        """Close the connection at once."""
        if self.transport is not None:
            self.transport.abort()


class HeadReader(Side):
    """A backend whose answers begin with heads that are read before they are passed on."""

    def __init__(self) -> None:
        super().__init__()
        self._collected = bytearray()
        self.left: float | None = None
        """How much of the answer has yet to come; None until its head is complete."""

    def data_received(self, data: bytes) -> None:
        if self.left is None:
            self._collected += data
            end = self._collected.find(END_OF_HEAD)
            if end < 0 and len(self._collected) <= MAX_HEAD_BYTES:
                return
            head_bytes = end + len(END_OF_HEAD)
            head, data = bytes(self._collected[:head_bytes]), bytes(self._collected[head_bytes:])
            self._collected.clear()
            head, self.left = self.begun(head)
            super().data_received(head)
        if data:
            super().data_received(data)
        self.left -= len(data)

    def begun(self, head: bytes) -> tuple[bytes, float]:
        """The head that the client is to get, and how much follows it."""
        raise NotImplementedError


class UpgradeBackend(HeadReader):
    """The backend of an upgrade request. If it refuses, the client is told that the connection ends."""

    def begun(self, head: bytes) -> tuple[bytes, float]:
        try:
            if response_status(head) != HTTPStatus.SWITCHING_PROTOCOLS:
                head = with_connection_close(head)
        except MalformedHead:
            logger.warning("invalid HTTP response from the backend")
        return head, math.inf


class Client(Protocol):
    """What our own API's end tells the client's."""

    @property
    def is_last_answer(self) -> bool:
        """Whether the connection ends after this exchange. The client has to know, or its next request is lost."""
        ...

    def answered(self) -> None:
        """The answer of this exchange is complete."""
        ...

    def end_with_answer(self) -> None:
        """It does not show where the answer ends: this exchange is the last, and ends when the backend closes."""
        ...


class OwnBackend(HeadReader):
    """Our own API's end of an exchange. It sees where an answer ends, so that the next request can follow."""

    def __init__(self, client: Client) -> None:
        super().__init__()
        self._client = client
        self._method = ""
        """Of the request."""

    def expect_answer(self, method: str) -> None:
        """The next answer is to a request with this method."""
        self._method, self.left = method, None

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if self.left is not None and self.left <= 0:
            self._client.answered()

    def begun(self, head: bytes) -> tuple[bytes, float]:
        try:
            body_bytes = answer_body_bytes(head, self._method)
        except MalformedHead:
            body_bytes = None
        if body_bytes is None:
            self._client.end_with_answer()
            return head, math.inf
        return with_connection_close(head) if self._client.is_last_answer else head, body_bytes
