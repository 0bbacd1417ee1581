"""TLS for PySyncObj's connections, which expect a plain non-blocking socket."""

import errno
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from msgspec import Struct

UNSENT_MAX = 4096
"""The most bytes that wait for the end of the handshake. Until then a manager sends only its name."""
_RECORD = 16384
"""The most bytes in a TLS record. `ssl` returns no more at once."""
_WAITS = (ssl.SSLWantReadError, ssl.SSLWantWriteError)


class PeerTls(Struct, frozen=True):
    """How managers authenticate to each other."""

    accepting: Callable[[], ssl.SSLContext]
    """Called for every connection, because certificates and roots change while the store runs."""
    connecting: Callable[[], ssl.SSLContext]
    manager_of: Callable[[Any], str | None]
    """Called with an `ssl.SSLSocket` after its handshake. Returns the node id of a manager, else None."""


class TlsSocket:
    """A socket as a connection uses it. Everything but `recv` and `send` is passed on.

    Every read continues the handshake. Data that is sent before its end waits here. Otherwise PySyncObj would watch the
    socket for room to write, and be called all the time.
    """

    def __init__(
        self, tls: ssl.SSLSocket, admit: Callable[[ssl.SSLSocket], str], *, untrusted_max: int | None = None
    ) -> None:
        """`admit` is called after the handshake. It returns the peer's identity, or raises `OSError`.

        The connection ends if the peer sends more than `untrusted_max` bytes before `trust` is called.
        """
        self._tls = tls
        self._admit = admit
        self._allowance = untrusted_max
        self._is_secure = False
        self._unsent = b""
        self.peer = ""
        """The result of `admit`."""
        self.failure = ""
        """Why the handshake failed."""

    def trust(self) -> None:
        """Accept any amount of data from the peer."""
        self._allowance = None

    def recv(self, size: int) -> bytes:
        if not self._is_secure:
            self._shake_hands()
        if self._allowance is None:
            return self._read(size)
        data = self._read(min(size, self._allowance + 1))
        self._allowance -= len(data)
        return data if self._allowance >= 0 else b""

    def send(self, data: bytes) -> int:
        if not self._is_secure:
            if len(self._unsent) + len(data) > UNSENT_MAX:
                raise OSError(errno.ENOBUFS, "too much data queued before the end of the handshake")
            self._unsent += data
            with suppress(BlockingIOError):
                self._shake_hands()
            return len(data)
        return self._write(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tls, name)

    def _shake_hands(self) -> None:
        try:
            self._tls.do_handshake()
        except _WAITS:
            raise _later() from None
        except ssl.SSLError as error:
            self.failure = error.reason or str(error)
            raise
        self.peer = self._admit(self._tls)
        self._is_secure = True
        unsent, self._unsent = self._unsent, b""
        if self._write(unsent) < len(unsent):
            raise OSError(errno.ENOBUFS, "the send buffer of a new connection is full")

    def _read(self, size: int) -> bytes:
        pieces: list[bytes] = []
        missing = size
        while missing > 0:
            try:
                piece = self._tls.recv(min(missing, _RECORD))
            except _WAITS:
                if not pieces:
                    raise _later() from None
                break
            if not piece:
                break
            pieces.append(piece)
            missing -= len(piece)
            if len(piece) < _RECORD and not self._tls.pending():
                # The record has ended. Most often there is no other, and to ask costs as much as to read one.
                break
        return b"".join(pieces)

    def _write(self, data: bytes) -> int:
        """Write what there is room for. OpenSSL requires the next call to begin with the record that did not fit."""
        view = memoryview(data)
        sent = 0
        while sent < len(view):
            try:
                sent += self._tls.send(view[sent : sent + _RECORD])
            except _WAITS:
                if not sent:
                    raise _later() from None
                break
        return sent


def secure(
    raw: socket.socket,
    context: ssl.SSLContext,
    admit: Callable[[ssl.SSLSocket], str],
    *,
    server_side: bool,
    untrusted_max: int | None = None,
) -> TlsSocket:
    """Put TLS over a connected non-blocking socket, which it takes over. For the parameters see `TlsSocket`.

    Raises `OSError` when the peer has gone.
    """
    tls = context.wrap_socket(raw, server_side=server_side, do_handshake_on_connect=False)
    return TlsSocket(tls, admit, untrusted_max=untrusted_max)


def _later() -> BlockingIOError:
    return BlockingIOError(errno.EWOULDBLOCK, "the operation would block")
