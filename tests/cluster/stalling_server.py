"""A web server with the listen backlog of Python's `http.server`. It runs in the sample service's image."""

import os
import signal
import socket
import threading


def serve(connection: socket.socket) -> None:
    with connection:
        connection.recv(65536)
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    listener = socket.create_server(("", 8080), backlog=5)
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
