"""Opens a WebSocket whose memory is bounded. The library by itself holds any handshake and any message whole."""

from __future__ import annotations

import socket
from typing import Any

from websocket import WebSocket, WebSocketBadStatusException, frame_buffer

from swarm_loadgen.failures import MOST_HEADER_BYTES, HeadersTooLarge
from swarm_loadgen.stalls import let_others_run, outlasting_stalls

_MOST_FRAME_BYTES = 65536
"""The payload of a larger frame is discarded as it arrives."""


def open_bounded(url: str, sock: socket.socket, **options: Any) -> WebSocket:
    """Do the handshake on a connected socket. Each fragment of a message is then received by itself."""
    # The library validates UTF-8 in Python, which would block the load.
    websocket = WebSocket(fire_cont_frame=True, skip_utf8_validation=True)
    websocket.frame_buffer = _Frames(websocket.frame_buffer.recv, skip_utf8_validation=True)
    websocket.connect(url, socket=_Handshake(sock), **options)  # type: ignore[no-untyped-call]
    websocket.sock = sock
    return websocket


class _Handshake:
    """The socket during the handshake: it limits the headers, and does not read the body of a refusal."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._head = bytearray()

    def recv(self, size: int) -> bytes:
        if self._head.endswith((b"\n\r\n", b"\n\n")):
            raise WebSocketBadStatusException("no upgrade", int(self._head.split()[1]))
        if len(self._head) >= MOST_HEADER_BYTES:
            raise HeadersTooLarge
        data = outlasting_stalls(self._socket, self._socket.recv, size)
        self._head += data
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)


class _Frames(frame_buffer):
    _discarded = 0
    """Of the current payload. A timeout may interrupt it."""

    def recv_strict(self, bufsize: int) -> bytes:
        if bufsize <= _MOST_FRAME_BYTES:
            return super().recv_strict(bufsize)
        while self._discarded < bufsize:
            self._discarded += len(self.recv(min(_MOST_FRAME_BYTES, bufsize - self._discarded)))
            let_others_run()
        self._discarded = 0
        return b""
