"""A server on the loopback that responds to each path by a script, and holds WebSockets until `cut`."""

from __future__ import annotations

import base64
import contextlib
import gzip
import hashlib
import re
import socket
import ssl
import struct
import threading
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from tests.unit.pytest_swarm.scripted_server import on_a_thread

_KEY = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_OPCODE_CLOSE = 0x88
Reply = tuple[int, str, str]
"""Status, media type and body; for a redirect, the body is the location."""


class VisitedServer:
    """`seen` counts requests by path; `script` returns the response to each, 101 for a WebSocket."""

    def __init__(self, script: Callable[[str], Reply], certificate: Path | None = None) -> None:
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) if certificate else None
        if self._context is not None:
            self._context.load_cert_chain(str(certificate))
        self._script = script
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.port: int = self._listener.getsockname()[1]
        self.seen: Counter[str] = Counter()
        self.held: list[socket.socket] = []
        self.handshakes: list[list[tuple[str, str]]] = []
        """The headers with which each WebSocket was opened."""
        self._open: list[socket.socket] = []

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                self._open.append(connection)
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            # A script may have closed it.
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for connection in self._open:
            connection.close()

    def cut(self, how: str, count: int) -> None:
        """End `count` of the open WebSockets."""
        for _ in range(count):
            connection = self.held.pop(0)
            if how.startswith("closed-"):
                connection.sendall(struct.pack("!BBH", _OPCODE_CLOSE, 2, int(how.removeprefix("closed-"))))
            elif how == "reset":
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                connection.close()
                continue
            connection.shutdown(socket.SHUT_WR)

    def _serve(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError):
            if self._context is not None:
                connection = self._context.wrap_socket(connection, server_side=True)
                self._open.append(connection)
            request = b""
            while b"\r\n\r\n" not in request:
                received = connection.recv(65536)
                if not received:
                    return
                request += received
            path = request.split()[1].decode()
            self.seen[path] += 1
            status, kind, body = self._script(path)
            if status == 101:
                (key,) = re.findall(rb"(?i)sec-websocket-key: (\S+)", request)
                lines = (line.partition(":") for line in request.decode().split("\r\n")[1:-2])
                self.handshakes.append([(name.lower(), value.strip()) for name, _, value in lines])
                accepted = base64.b64encode(hashlib.sha1(key + _KEY).digest())
                head = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                connection.sendall(head + b"Set-Cookie: seen=1\r\nSec-WebSocket-Accept: " + accepted + b"\r\n\r\n")
                self.held.append(connection)
                return
            content, encoding = body.encode(), "identity"
            if b"Accept-Encoding: gzip" in request:
                content, encoding = gzip.compress(content), "gzip"
            head = f"HTTP/1.1 {status} X\r\nContent-Type: {kind}\r\nContent-Length: {len(content)}\r\nConnection: close"
            head += f"\r\nContent-Encoding: {encoding}"
            head += f"\r\nLocation: {body}" if 300 <= status < 400 else ""
            connection.sendall(head.encode() + b"\r\n\r\n" + content)
            connection.close()


def visited_server(
    script: Callable[[str], Reply], certificate: Path | None = None
) -> contextlib.AbstractContextManager[VisitedServer]:
    return on_a_thread(VisitedServer(script, certificate))
