"""A web server whose responses identify the connection that carried the request.

It serves `SLOTS` connections at a time. With `CLOSES=1` it closes each connection after one response, without a
`Connection: close` header. It runs in the sample service's image, which has few modules.
"""

import itertools
import os
import socket
import threading
import time

RESPONSE_SECONDS = 0.005
SLOTS = int(os.environ.get("SLOTS", "100"))
CLOSES = os.environ.get("CLOSES") == "1"
NUMBERS = itertools.count()


def serve(connection: socket.socket, number: int) -> None:
    """Serve the connection's requests in sequence."""
    received = b""
    while part := connection.recv(65536):
        received += part
        if received.endswith(b"\r\n\r\n"):
            time.sleep(RESPONSE_SECONDS)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n%06d" % number)
            if CLOSES or b"connection: close" in received.lower():
                return
            received = b""


def work(listener: socket.socket) -> None:
    """Serve connections in sequence."""
    while True:
        connection, _ = listener.accept()
        try:
            serve(connection, next(NUMBERS))
        except OSError:
            pass  # the client disconnected
        finally:
            connection.close()


if __name__ == "__main__":
    server = socket.create_server(("", 8080), backlog=1000)
    for _ in range(SLOTS):
        threading.Thread(target=work, args=(server,)).start()
