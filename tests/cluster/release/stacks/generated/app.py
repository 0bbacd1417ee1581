"""A web service, its migration, its healthcheck and a proxy. Version 2 drops a column that version 1 reads."""

import os
import signal
import socket
import sys
import time

with open(f"{os.path.dirname(__file__)}/version") as file:
    VERSION = file.read()
ROLE, ARGUMENT = [*sys.argv, ""][1:3]


def migrate():
    with open(f"/data/schema-{VERSION}", "w"):
        pass


def fetch(host, path):
    """The image lacks the codec for host names, so they are passed as bytes."""
    try:
        with socket.create_connection((host.encode(), 8080), 10) as upstream, upstream.makefile() as response:
            upstream.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return int(response.read().split()[1])
    except (OSError, IndexError):
        return 502


def respond(path):
    if ROLE == "proxy":
        return fetch(ARGUMENT, path)
    if path == "/orders" and VERSION == "1" and os.path.exists("/data/schema-2"):
        sys.stderr.write("OperationalError: no such column: note\n")
        return 500
    return 200


if ROLE == "health":
    sys.exit(fetch("127.0.0.1", "/") != 200)
if ROLE == "migrate":
    time.sleep(float(ARGUMENT or 0))
    sys.exit(migrate())
if ARGUMENT == "migrating":
    migrate()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with socket.create_server(("", 8080), backlog=100) as listener:
    while True:
        with listener.accept()[0] as connection, connection.makefile(newline="") as stream:
            words = stream.readline().split()
            while stream.readline().strip():
                pass
            if words:
                head = f"HTTP/1.1 {respond(words[1])} -\r\nContent-Length: 2\r\nConnection: close"
                connection.sendall(f"{head}\r\n\r\nok".encode())
