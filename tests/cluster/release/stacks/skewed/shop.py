"""A shop whose orders are files. After the migration of version 2, version 1 can read them but not add one."""

import os
import signal
import socket
import sys

with open("/version") as file:
    VERSION = file.read().strip()


def respond(method, path):
    if method == "POST":
        if VERSION == "1" and os.path.exists("/data/schema-2"):
            sys.stderr.write('IntegrityError: null value in column "badge"\n')
            return 500, "{}"
        number = int.from_bytes(os.urandom(3))
        with open(f"/data/{number}", "w"):
            return 201, f'{{"id": {number}}}'
    return (200 if os.path.exists(f"/data/{path.rpartition('/')[2]}") else 404), f'{{"version": {VERSION}}}'


if "migrate" in sys.argv:
    with open(f"/data/schema-{VERSION}", "w"):
        sys.exit()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with socket.create_server(("", 8080), backlog=100) as listener:
    while True:
        with listener.accept()[0] as connection, connection.makefile("rw", newline="") as stream:
            words = stream.readline().split()
            while stream.readline().strip():
                pass
            if words:
                status, text = respond(*words[:2])
                headers = f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\nConnection: close"
                stream.write(f"HTTP/1.1 {status} -\r\n{headers}\r\n\r\n{text}")
