"""A correct, graceful service for the host `localhost`, on which every tenth booking conflicts.

With FAILURES=3, its first three bookings get a 502.
"""

import itertools
import os
import signal
import socket
import threading

failures = [502] * int(os.environ.get("FAILURES", "0"))
# Random conflicts would be significantly more frequent after the update in one of 2,000 runs.
bookings = itertools.chain(failures, itertools.cycle([201] * 9 + [409]))
stopping = threading.Event()


def status_of(head: bytes) -> int:
    if b"host: localhost" not in head:
        return 400
    if head.startswith(b"post /login"):
        return 200
    if b"cookie: session=otter-swims" not in head:
        return 401
    if head.startswith(b"post /bookings"):
        return next(bookings)
    return 200


def serve(client: socket.socket) -> None:
    with client:
        client.settimeout(10)
        head = b""
        while b"\r\n\r\n" not in head:
            if not (more := client.recv(4096)):
                return
            head += more
        headers = "Connection: close\r\nSet-Cookie: session=otter-swims\r\nContent-Length: 2"
        client.sendall(f"HTTP/1.1 {status_of(head.lower())} -\r\n{headers}\r\n\r\nok".encode())


signal.signal(signal.SIGTERM, lambda *_: stopping.set())
with socket.create_server(("", 8080), backlog=512) as listener:
    listener.settimeout(0.05)
    while True:
        try:
            threading.Thread(target=serve, args=(listener.accept()[0],)).start()
        except TimeoutError:
            if stopping.is_set():
                break
