"""Opens a WebSocket with bounded memory use. By default, websocket-client buffers whole handshakes and messages."""

from __future__ import annotations

import socket
from typing import Any

from websocket import WebSocket, WebSocketBadStatusException, frame_buffer

from swarm_loadgen.stalls import call_ignoring_stalls, yield_to_greenlets
from swarm_loadgen.strict_response import MAX_HEADER_BYTES, HeadersTooLarge

_MAX_FRAME_BYTES = 65536  # the payload of a larger frame is discarded as it arrives


def open_bounded(url: str, sock: socket.socket, **options: Any) -> WebSocket:
    """Perform the handshake on a connected socket. Each message fragment is then received separately."""
    # The library validates UTF-8 in Python, which would block the load.
    websocket = WebSocket(fire_cont_frame=True, skip_utf8_validation=True)
    websocket.frame_buffer = _BoundedFrameBuffer(websocket.frame_buffer.recv, skip_utf8_validation=True)
    websocket.connect(url, socket=_HandshakeSocket(sock), **options)  # type: ignore[no-untyped-call]
    websocket.sock = sock
    return websocket


class _HandshakeSocket:
    """Wraps the socket during the handshake, to limit the headers and to skip the body of a rejection."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._head = bytearray()

    def recv(self, size: int) -> bytes:
        if self._head.endswith((b"\n\r\n", b"\n\n")):
            raise WebSocketBadStatusException("no upgrade", int(self._head.split()[1]))
        if len(self._head) >= MAX_HEADER_BYTES:
            raise HeadersTooLarge
        data = call_ignoring_stalls(self._socket, self._socket.recv, size)
        self._head += data
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)


class _BoundedFrameBuffer(frame_buffer):
    _discarded = 0  # bytes of the current payload; kept between calls, because a timeout may interrupt one

    def recv_strict(self, bufsize: int) -> bytes:
        if bufsize <= _MAX_FRAME_BYTES:
            return super().recv_strict(bufsize)
        while self._discarded < bufsize:
            self._discarded += len(self.recv(min(_MAX_FRAME_BYTES, bufsize - self._discarded)))
            yield_to_greenlets()
        self._discarded = 0
        return b""
