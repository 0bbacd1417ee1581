"""Holds WebSockets at /ws and event streams at /events. With CLEAN=1, it closes them properly on SIGTERM.

The sample image has only a few modules of the standard library.
"""

import _sha1
import binascii
import os
import signal
import socket
import threading
import time

_GOING_AWAY = b"\x88\x02\x03\xe9"
stopping = threading.Event()


def serve(connection: socket.socket) -> None:
    request = connection.recv(65536)
    if request.startswith(b"GET /ws "):
        key = request.partition(b"Sec-WebSocket-Key: ")[2].split()[0] + b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = binascii.b2a_base64(_sha1.sha1(key).digest(), newline=False)
        headers = b"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " + accept
        hold(connection, b"HTTP/1.1 101 Switching Protocols\r\n" + headers + b"\r\n\r\n", _GOING_AWAY)
    elif request.startswith(b"GET /events "):
        hold(connection, b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", b"0\r\n\r\n")
    else:
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    connection.close()


def hold(connection: socket.socket, head: bytes, last_bytes: bytes) -> None:
    connection.sendall(head)
    stopping.wait()
    if os.environ.get("CLEAN"):
        connection.sendall(last_bytes)
    time.sleep(5)


def stop(*_: object) -> None:
    listener.close()
    stopping.set()
    time.sleep(0.5)
    os._exit(0)


listener = socket.create_server(("", 8080), backlog=100)
signal.signal(signal.SIGTERM, stop)
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
