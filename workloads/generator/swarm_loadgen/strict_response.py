"""The rules by which a response is complete, for the load and for the shutdown check.

`http.client` takes an interim response for the final one, and overlooks some truncated responses. The shutdown check
runs this module on a node, so it imports only the standard library.
"""

from __future__ import annotations

import http.client
import io
import re
import socket
import types
from typing import Any

MAX_HEADER_BYTES = 256 * 1024  # per response, as in Chrome; the number of headers is not limited
_CHUNK_BYTES = 256 * 1024
_PLAIN_HEADER = re.compile(r"^([!-9;-~]+):[ \t]*+([^\r\n]*)\r?\n", re.MULTILINE)
_WITHOUT_BODY = (101, 204, 304)


class HeadersTooLarge(http.client.HTTPException):
    """The response headers exceed the size that browsers accept."""

    def __str__(self) -> str:
        return f"the response headers exceed the limit of {MAX_HEADER_BYTES // 1024} KiB"


def lift_header_limits() -> None:
    """Lift the fixed limit of `http.client`, 100 headers of 64 KiB each. `_HeaderGuard` enforces a total size."""
    http.client._MAXHEADERS = http.client._MAXLINE = MAX_HEADER_BYTES  # type: ignore[attr-defined]


class _IndexedHeaders(http.client.HTTPMessage):
    """Received headers, for reading only. The base class scans all of them for each lookup."""

    def __init__(self, fields: list[tuple[str, str]]) -> None:
        super().__init__()
        self._headers = fields
        self._values: dict[str, list[str]] = {}
        for name, value in fields:
            self._values.setdefault(name.lower(), []).append(value)

    def get(self, name: str, failobj: Any = None) -> Any:
        values = self._values.get(name.lower())
        return values[0] if values else failobj

    def get_all(self, name: str, failobj: Any = None) -> Any:
        return self._values.get(name.lower(), failobj)

    def items(self) -> list[tuple[str, str]]:
        return self._headers


def _read_headers(reader: io.BufferedReader) -> http.client.HTTPMessage:
    """Only folded and malformed lines need the slow mail parser of `http.client`."""
    lines = []
    while (line := reader.readline(MAX_HEADER_BYTES + 1)) not in (b"\r\n", b"\n", b""):
        lines.append(line)
    section = b"".join(lines)
    fields = _PLAIN_HEADER.findall(section.decode("latin-1"))
    return _IndexedHeaders(fields) if len(fields) == len(lines) else http.client.parse_headers(io.BytesIO(section))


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

    def __init__(self, sock: socket.socket, method: str) -> None:
        self._is_for_head = method == "HEAD"
        self._guard = _HeaderGuard(self._reader_of(sock))
        source: Any = types.SimpleNamespace(makefile=lambda _: self._guard)
        super().__init__(source, method=method)

    def _reader_of(self, sock: socket.socket) -> io.RawIOBase:
        return sock.makefile("rb", buffering=0)

    @property
    def is_close_delimited(self) -> bool:
        """Whether only the connection's end marks the body's end, so that a cut body looks complete (RFC 9112, 6.3)."""
        return self.length is None and not self.chunked

    def begin(self) -> None:
        """Read the head of the final response, after interim ones such as 103 Early Hints."""
        while True:
            version, self.status, _ = self._read_status()  # type: ignore[attr-defined]
            if not version.startswith(("HTTP/1.", "HTTP/0.9")):
                raise http.client.UnknownProtocol(version)
            self.headers = _read_headers(self._guard)
            if self.status >= http.client.OK or self.status == http.client.SWITCHING_PROTOCOLS:
                break
        self._require_complete()
        self.version = 10 if version in ("HTTP/1.0", "HTTP/0.9") else 11
        # The last coding frames the body (RFC 9112, 6.3).
        codings = ",".join(self.headers.get_all("Transfer-Encoding", ())).lower()
        self.chunked = codings.replace(",", " ").split()[-1:] == ["chunked"]
        self.chunk_left = None
        self.length = self._body_length()
        self.will_close = self._check_close() or self.is_close_delimited  # type: ignore[attr-defined]

    def _body_length(self) -> int | None:
        if self._is_for_head or self.status in _WITHOUT_BODY:
            return 0
        try:
            length = int(self.headers.get("Content-Length", ""))
        except ValueError:
            return None
        return None if self.chunked or length < 0 else length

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
