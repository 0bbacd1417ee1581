"""A graceful server that listens after BOOT seconds. It serves only /items of web.test, and needs CALLEE for that."""

import os
import signal
import socket
import threading
import time


def status_for(request: bytes) -> int:
    if not request.startswith(b"GET /items ") or b"web.test" not in request:
        return 404
    if "CALLEE" not in os.environ:
        return 200
    try:
        with socket.create_connection((os.environ["CALLEE"].encode(), 8080), 2) as callee:
            callee.sendall(request)
            return 200 if b" 200 " in callee.recv(4096) else 500
    except OSError:
        return 500


def serve(client: socket.socket) -> None:
    with client:
        client.settimeout(5)
        status = status_for(client.recv(4096))
        client.sendall(b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n" % status)


if __name__ == "__main__":
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    time.sleep(float(os.environ.get("BOOT", "0")))
    with socket.create_server(("", 8080), backlog=512) as listener:
        listener.settimeout(0.05)
        while not stopping.is_set():
            try:
                client, _ = listener.accept()
            except TimeoutError:
                continue
            threading.Thread(target=serve, args=(client,)).start()
