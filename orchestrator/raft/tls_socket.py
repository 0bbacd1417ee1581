"""TLS for PySyncObj's connections, which expect a plain non-blocking socket."""

import errno
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from msgspec import Struct

UNSENT_MAX = 4096
"""Limit on bytes buffered until the handshake ends. Until then a manager sends only its address."""
_RECORD_MAX = 16384
"""The maximum payload of a TLS record, and so of one `ssl` read."""
_WOULD_BLOCK = (ssl.SSLWantReadError, ssl.SSLWantWriteError)


class PeerTls(Struct, frozen=True):
    """How managers authenticate to each other."""

    server_context: Callable[[], ssl.SSLContext]
    """Called for every connection, because certificates and roots change while the store runs."""
    client_context: Callable[[], ssl.SSLContext]
    peer_manager_id: Callable[[Any], str | None]
    """Called with an `ssl.SSLSocket` after its handshake. Returns the node id of a manager, else None."""


class TlsSocket:
    """A proxy for an `ssl.SSLSocket` that overrides `recv` and `send`.

    Every read continues the handshake. Data that is sent before its end is buffered here. Otherwise PySyncObj would
    poll the socket for writability in a busy loop.
    """

    def __init__(
        self, tls: ssl.SSLSocket, verify_peer: Callable[[ssl.SSLSocket], str], *, pre_auth_bytes_max: int | None = None
    ) -> None:
        """`verify_peer` is called after the handshake. It returns the peer's identity, or raises `OSError`.

        The connection ends if the peer sends more than `pre_auth_bytes_max` bytes before `mark_authenticated` is
        called.
        """
        self._tls = tls
        self._verify_peer = verify_peer
        self._pre_auth_budget = pre_auth_bytes_max
        self._is_handshake_done = False
        self._unsent = b""
        self.peer = ""
        """The result of `verify_peer`."""
        self.failure = ""
        """Why the handshake failed."""

    def mark_authenticated(self) -> None:
        """Accept any amount of data from the peer."""
        self._pre_auth_budget = None

    def recv(self, size: int) -> bytes:
        if not self._is_handshake_done:
            self._handshake()
        if self._pre_auth_budget is None:
            return self._read(size)
        data = self._read(min(size, self._pre_auth_budget + 1))
        self._pre_auth_budget -= len(data)
        return data if self._pre_auth_budget >= 0 else b""

    def send(self, data: bytes) -> int:
        if not self._is_handshake_done:
            if len(self._unsent) + len(data) > UNSENT_MAX:
                raise OSError(errno.ENOBUFS, "too much data queued before the end of the handshake")
            self._unsent += data
            with suppress(BlockingIOError):
                self._handshake()
            return len(data)
        return self._write(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tls, name)

    def _handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except _WOULD_BLOCK:
            raise _would_block() from None
        except ssl.SSLError as error:
            self.failure = error.reason or str(error)
            raise
        self.peer = self._verify_peer(self._tls)
        self._is_handshake_done = True
        unsent, self._unsent = self._unsent, b""
        if self._write(unsent) < len(unsent):
            raise OSError(errno.ENOBUFS, "the send buffer of a new connection is full")

    def _read(self, size: int) -> bytes:
        chunks: list[bytes] = []
        missing = size
        while missing > 0:
            try:
                chunk = self._tls.recv(min(missing, _RECORD_MAX))
            except _WOULD_BLOCK:
                if not chunks:
                    raise _would_block() from None
                break
            if not chunk:
                break
            chunks.append(chunk)
            missing -= len(chunk)
            if len(chunk) < _RECORD_MAX and not self._tls.pending():
                # The record has ended. Usually no other follows, and a failed read costs as much as a successful one.
                break
        return b"".join(chunks)

    def _write(self, data: bytes) -> int:
        """Write as much as fits. OpenSSL requires the next call to begin with the record that did not fit."""
        view = memoryview(data)
        sent = 0
        while sent < len(view):
            try:
                sent += self._tls.send(view[sent : sent + _RECORD_MAX])
            except _WOULD_BLOCK:
                if not sent:
                    raise _would_block() from None
                break
        return sent


def wrap_tls(
    raw: socket.socket,
    context: ssl.SSLContext,
    verify_peer: Callable[[ssl.SSLSocket], str],
    *,
    server_side: bool,
    pre_auth_bytes_max: int | None = None,
) -> TlsSocket:
    """Wrap a connected non-blocking socket in TLS, taking ownership. For the parameters see `TlsSocket`.

    Raises `OSError` when the peer has disconnected.
    """
    tls = context.wrap_socket(raw, server_side=server_side, do_handshake_on_connect=False)
    return TlsSocket(tls, verify_peer, pre_auth_bytes_max=pre_auth_bytes_max)


def _would_block() -> BlockingIOError:
    return BlockingIOError(errno.EWOULDBLOCK, "the operation would block")
