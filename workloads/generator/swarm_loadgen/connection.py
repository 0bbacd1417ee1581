"""A connection whose answers say it if they end too soon. `http.client` overlooks some of that."""

from __future__ import annotations

import http
import http.client
import io
import select
import socket
import ssl
import time
import types
from typing import IO, Any

from swarm_loadgen.bodies import MOST_BODY_BYTES, Body
from swarm_loadgen.failures import MOST_HEADER_BYTES, HeadersTooLarge
from swarm_loadgen.stalls import CLOCK, let_others_run, outlasting_stalls

_PIECE_BYTES = 256 * 1024
_PIECES_PER_TURN = 8

# `http.client` accepts 100 headers of 64 KiB each, and has no setting for that. `_HeaderWatcher` limits them instead.
http.client._MAXHEADERS = http.client._MAXLINE = MOST_HEADER_BYTES  # type: ignore[attr-defined]


class _SocketReader(io.RawIOBase):
    """Reads from a socket. Unlike the socket's own file, it can resume after a timeout that a stall has caused."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        # It keeps the socket open when `http.client` closes the connection before the body is read.
        self._file = sock.makefile("rb", buffering=0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return outlasting_stalls(self._socket, self._socket.recv_into, buffer)

    def close(self) -> None:
        self._file.close()
        super().close()


class _HeaderWatcher:
    """Limits the headers, and notices a stream that ends in their middle. `http.client` takes that for their end."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream
        self.ended_early = False
        self.bytes_left = MOST_HEADER_BYTES

    def readline(self, limit: int = -1) -> bytes:
        line = self._stream.readline(limit)
        self.ended_early = self.ended_early or not line
        self.bytes_left -= len(line)
        if self.bytes_left < 0:
            raise HeadersTooLarge
        return line

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class StrictResponse(http.client.HTTPResponse):
    """A response that raises IncompleteRead if the peer stops anywhere before the end of its answer."""

    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        self._watcher = _HeaderWatcher(io.BufferedReader(_SocketReader(sock)))
        source: Any = types.SimpleNamespace(makefile=lambda _: self._watcher)
        super().__init__(source, *args, **kwargs)
        self._socket = sock
        self._pieces = 0

    def begin(self) -> None:
        super().begin()
        self._require_complete()

    def _read_status(self) -> tuple[str, int, str]:
        """Skip what comes before the answer itself, such as 103 with hints. `http.client` skips only 100."""
        while True:
            version, status, reason = super()._read_status()  # type: ignore[misc]
            if status >= http.HTTPStatus.OK or status == http.HTTPStatus.SWITCHING_PROTOCOLS:
                return version, status, reason
            http.client.parse_headers(self.fp)

    def read_into(self, body: Body) -> None:
        """Read the body to its end."""
        if self.length is not None and self.length <= MOST_BODY_BYTES:
            body.add(self.read())
            return
        while piece := self.next_piece():
            body.add(piece)
        self._require_complete()

    def read_begun(self, body: Body, seconds: float, *, until_wanted: bool) -> bool:
        """Read for so many seconds at most, or until the body has the wanted text. Return whether it has ended.

        If it has not, the connection can only be closed.
        """
        deadline = CLOCK.now() + seconds
        while not (until_wanted and body.has_wanted) and (left := CLOCK.left_until(deadline)):
            self._socket.settimeout(left)
            try:
                piece = self.next_piece()
            except TimeoutError:
                break
            if not piece:
                self._require_complete()
                return True
            body.add(piece)
        return False

    def next_piece(self) -> bytes:
        """Return the next piece of the body, empty at its end."""
        self._pieces += 1
        if not self._pieces % _PIECES_PER_TURN:
            let_others_run()
        # Chunk sizes and trailers are read as lines, too.
        self._watcher.bytes_left = MOST_HEADER_BYTES
        piece = self.read1(_PIECE_BYTES)
        if not piece:
            if self.length:
                raise http.client.IncompleteRead(b"", self.length)
            self.close()
        return piece

    def _require_complete(self) -> None:
        if self._watcher.ended_early:
            raise http.client.IncompleteRead(b"")


class Connection(http.client.HTTPConnection):
    response_class = StrictResponse
    # Otherwise http.client would silently open a second connection after the first one was closed.
    auto_open = 0

    def __init__(self, name: str, host: str, port: int, sock: socket.socket, *, outlive: bool) -> None:
        super().__init__(host, port)
        self.sock = sock
        # http.client closes its socket with the last byte of the answer; a second handle keeps the connection open.
        self.handle = sock.dup() if outlive else None
        self.name = name
        self.opened = time.monotonic()
        self.requests = 0
        self.target = f"{host}:{port}"
        self.local_port: int = sock.getsockname()[1]

    def send(self, data: Any) -> None:
        """Send bytes. `sendall` cannot resume after a timeout that a stall has caused."""
        if self.sock is None:
            raise http.client.NotConnected
        rest = memoryview(data)
        while rest:
            rest = rest[outlasting_stalls(self.sock, self.sock.send, rest) :]

    def release(self) -> None:
        """Close everything. Not in `close`, which http.client also calls between the head and the body of an answer."""
        self.close()
        if self.handle is not None:
            self.handle.close()

    def peer_has_closed(self) -> bool:
        readable, _, _ = select.select([self.sock], [], [], 0)
        if readable and isinstance(self.sock, ssl.SSLSocket):
            return _has_more_than_tickets(self.sock)
        return bool(readable)


def _has_more_than_tickets(sock: ssl.SSLSocket) -> bool:
    """Whether an idle TLS connection has ended. It may be readable only because the server sent session tickets."""
    timeout = sock.gettimeout()
    sock.settimeout(0.0)
    try:
        sock.recv(1)
    except ssl.SSLWantReadError:
        return False
    except OSError:
        return True
    finally:
        sock.settimeout(timeout)
    return True
