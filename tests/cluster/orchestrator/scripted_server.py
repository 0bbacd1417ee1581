"""A keep-alive server without graceful shutdown, whose responses take seconds. It runs in the sample's image."""

import os
import signal
import socket
import threading
import time

OK = b"HTTP/1.1 200 OK\r\n"
LOOKS_COMPLETE = OK + b"Content-Length: 0\r\n\r\n"
FRAME = b"\x81\x82abcdxy"
RESPONSES = {
    b"/quick": [(0, LOOKS_COMPLETE)],
    b"/second": [(1, LOOKS_COMPLETE)],
    b"/slow": [(7, LOOKS_COMPLETE)],
    b"/download": [(0, OK + b"Content-Length: 7000000\r\n\r\n"), *[(0.1, b"x" * 100_000)] * 70],
    b"/events": [(0, OK + b"Transfer-Encoding: chunked\r\n\r\n"), *[(1, b"1\r\nx\r\n")] * 7, (0, b"0\r\n\r\n")],
    b"/pause": [(0, OK + b"Content-Length: 76\r\n\r\n" + LOOKS_COMPLETE), (4, LOOKS_COMPLETE)],
    b"/socket": [(0, b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")],
}
"""The parts of each path's response, with the pause before each."""


def serve(connection):
    stream = connection.makefile("rb")
    for line in stream:
        if line.startswith(b"GET"):
            path = line.split()[1]
        elif line == b"\r\n":
            for pause, part in RESPONSES[path]:
                time.sleep(pause)
                connection.sendall(part)
            while path == b"/socket" and (frame := stream.read(len(FRAME))):
                connection.sendall(frame)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    listener = socket.create_server(("", 8080))
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
