"""A server that starts as its first argument says. The second is its port. The sample image has few modules."""

import os
import signal
import socket
import sys
import time

WAY = sys.argv[1]
PORT = int(sys.argv[2])
START_SECONDS = 6
ready_at = time.monotonic() + START_SECONDS
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))


def response(request: bytes, number: int) -> bytes:
    if WAY == "not-http":
        return b"ERROR\r\n"
    status = b"200 OK"
    is_starting = WAY in ("unavailable", "redirects") and time.monotonic() < ready_at
    if is_starting or (WAY == "flaky" and number % 5 == 0):
        status = b"503 Service Unavailable"
    elif WAY == "redirects" and request.startswith(b"GET / "):
        host = request.partition(b"Host: ")[2].split()[0]
        status = b"302 Found\r\nLocation: http://%s/home" % host
    return b"HTTP/1.1 %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status


if WAY == "metrics-first":
    metrics = socket.create_server(("", 9090))
if WAY in ("late", "crashes", "metrics-first"):
    time.sleep(START_SECONDS)
if WAY == "crashes":
    sys.stderr.write("fatal: bad configuration\n")
    sys.exit(2)
listener = socket.create_server(("127.0.0.1" if WAY == "localhost" else "", PORT), backlog=512)
if WAY == "accepts-late":
    time.sleep(START_SECONDS)
requests = 0
while True:
    connection, _ = listener.accept()
    try:
        if received := connection.recv(65536):
            connection.sendall(response(received, requests))
            requests += 1
    except OSError:
        pass
    connection.close()
