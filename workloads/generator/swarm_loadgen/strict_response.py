"""The rules by which a response is complete, for the load and for the shutdown check.

`http.client` takes an interim response for the final one, and overlooks some truncated responses. The shutdown check
runs this module on a node, so it imports only the standard library.
"""

from __future__ import annotations

import http
import http.client
import io
import socket
import types
from typing import Any

MAX_HEADER_BYTES = 256 * 1024  # per response, as in Chrome; the number of headers is not limited
_CHUNK_BYTES = 256 * 1024


class HeadersTooLarge(http.client.HTTPException):
    """The response headers exceed the size that browsers accept."""

    def __str__(self) -> str:
        return f"the response headers exceed the limit of {MAX_HEADER_BYTES // 1024} KiB"


def lift_header_limits() -> None:
    """Lift the fixed limit of `http.client`, 100 headers of 64 KiB each. `_HeaderGuard` enforces a total size."""
    http.client._MAXHEADERS = http.client._MAXLINE = MAX_HEADER_BYTES  # type: ignore[attr-defined]


class _HeaderGuard(io.BufferedReader):
    """Limits the size of the headers and detects EOF inside them, which `http.client` treats as their normal end."""

    ended_early = False
    bytes_left = MAX_HEADER_BYTES

    def readline(self, limit: int | None = -1) -> bytes:
        line = super().readline(limit)
        self.ended_early = self.ended_early or not line
        self.bytes_left -= len(line)
        if self.bytes_left < 0:
            raise HeadersTooLarge
        return line


class CheckedResponse(http.client.HTTPResponse):
    """A response that raises IncompleteRead if the peer stops at any point before its end."""

    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        self._guard = _HeaderGuard(self._reader_of(sock))
        source: Any = types.SimpleNamespace(makefile=lambda _: self._guard)
        super().__init__(source, *args, **kwargs)

    def _reader_of(self, sock: socket.socket) -> io.RawIOBase:
        return sock.makefile("rb", buffering=0)

    @property
    def is_close_delimited(self) -> bool:
        """Whether only the connection's end marks the body's end, so that a cut body looks complete (RFC 9112, 6.3)."""
        return self.length is None and not self.chunked

    def begin(self) -> None:
        super().begin()
        self._require_complete()

    def _read_status(self) -> tuple[str, int, str]:
        """Skip all interim responses, such as 103 Early Hints. `http.client` skips only 100."""
        while True:
            version, status, reason = super()._read_status()  # type: ignore[misc]
            if status >= http.HTTPStatus.OK or status == http.HTTPStatus.SWITCHING_PROTOCOLS:
                return version, status, reason
            http.client.parse_headers(self.fp)

    def next_chunk(self) -> bytes:
        """Return the next chunk of the body; empty at its end."""
        # Chunk sizes and trailers are read as lines, too.
        self._guard.bytes_left = MAX_HEADER_BYTES
        chunk = self.read1(_CHUNK_BYTES)
        if not chunk:
            if self.length:
                raise http.client.IncompleteRead(b"", self.length)
            self.close()
            self._require_complete()
        return chunk

    def _require_complete(self) -> None:
        if self._guard.ended_early:
            raise http.client.IncompleteRead(b"")
