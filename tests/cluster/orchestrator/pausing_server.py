"""A slow server without graceful shutdown. It runs in the sample service's image.

A request is a line of numbers. For each number, the server waits that many seconds and sends a letter. It then sends a
newline and keeps the connection open.
"""

import os
import signal
import socket
import threading
import time


def serve(connection: socket.socket) -> None:
    """Serve the connection's requests in sequence."""
    for line in connection.makefile("r"):
        for pause in line.split():
            time.sleep(float(pause))
            connection.sendall(b"x")
        connection.sendall(b"\n")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    listener = socket.create_server(("", 8080))
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
