"""A small shop with version skew: `FAULT` selects the incompatibility, and `CAREFUL=1` the compatible release.

It runs in the sample service's image, which has few modules, and keeps its data in `store.py`.
"""

import os
import signal
import socket
import threading
import time

STORE = (b"store", 7000)  # a str would need the IDNA codec, which the image lacks
FAULT = os.environ["FAULT"]
IS_COMPATIBLE = os.environ.get("CAREFUL") == "1"
with open("/version") as file:
    VERSION = int(file.read())
OWN, OTHER = ("name", "full_name") if VERSION == 1 else ("full_name", "name")
HEARTBEAT_SECONDS = 0.3
GONE_SECONDS = 2.0
CACHED_SECONDS = 0.4
IS_STOPPING = threading.Event()


def query(command):
    """Send one command to the store and return its one-line response."""
    for _ in range(50):
        try:
            with socket.create_connection(STORE, timeout=5) as connection:
                connection.sendall(command.encode() + b"\n")
                return connection.makefile().readline().rstrip("\n")
        except OSError:
            time.sleep(0.1)
    raise SystemExit("no store")


def migrate():
    """Version 2 renames a column at startup. A compatible release adds the new column and keeps the old one."""
    if VERSION == 1:
        query("add columns name") if not query("get columns") else None
    elif IS_COMPATIBLE or FAULT == "way-back":
        query("add columns full_name")
    else:
        query("set columns full_name")


def drop_old_column_when_unused():
    """Version 1 writes heartbeats. Version 2 drops the old column once they stop."""
    while not IS_STOPPING.wait(HEARTBEAT_SECONDS):
        if VERSION == 1:
            query(f"set seen {time.time()}")
        elif not IS_COMPATIBLE and time.time() - float(query("get seen") or 0) > GONE_SECONDS:
            query("set columns full_name")
            return


def read_order():
    """Fail as a database does if this version's column is missing."""
    if OWN in query("get columns").split():
        return "200 OK", "text/plain", f"order of {OWN}"
    return "500 Internal Server Error", "text/plain", f"no such column: {OWN}"


def read_account():
    names = [OWN, OTHER] if IS_COMPATIBLE else [OWN]
    fields = "".join(f', "{name}": "Ann"' for name in names)
    return "200 OK", "application/json", f'{{"id": 7{fields}}}'


def read_cache():
    """Each version writes its own cache format; a compatible release uses a separate key."""
    key = f"cache{VERSION}" if IS_COMPATIBLE else "cache"
    written, _, version = query(f"get {key}").partition(" ")
    if not written or time.time() - float(written) > CACHED_SECONDS:
        version = str(VERSION)
        query(f"set {key} {time.time()} {version}")
    if version != str(VERSION):
        return "500 Internal Server Error", "text/plain", f"cannot read an entry of version {version}"
    return "200 OK", "text/plain", "from the cache"


def read_page(path):
    """A page refers to its version's script. A compatible release serves the assets of both versions."""
    if path == "/":
        return "200 OK", "text/html", f'<title>Shop</title><script src="/app.{VERSION}.js"></script>'
    if IS_COMPATIBLE or path == f"/app.{VERSION}.js":
        return "200 OK", "text/javascript", "start()"
    return "404 Not Found", "text/plain", "no such file"


def read_session(head):
    """Start a new session unless the request has one signed with this process's key."""
    if f"session={KEY}" in head:
        return "200 OK", "text/html", "<title>Your basket</title>"
    return f"200 OK\r\nSet-Cookie: session={KEY}; Path=/", "text/html", "<title>Your basket</title>"


def respond(head):
    path = head.split()[1]
    if FAULT in ("migration", "way-back"):
        return read_order()
    if FAULT == "session":
        return read_session(head)
    return {"field": read_account, "cache": read_cache}[FAULT]() if FAULT != "script" else read_page(path)


def serve(connection):
    with connection:
        head = b""
        while b"\r\n\r\n" not in head:
            part = connection.recv(65536)
            if not part:
                return
            head += part
        status, kind, text = respond(head.decode())
        fields = f"Content-Type: {kind}\r\nContent-Length: {len(text)}\r\nConnection: close"
        connection.sendall(f"HTTP/1.1 {status}\r\n{fields}\r\n\r\n{text}".encode())


if FAULT in ("migration", "way-back"):
    migrate()
if FAULT == "way-back":
    threading.Thread(target=drop_old_column_when_unused, daemon=True).start()
if FAULT == "session":
    # A compatible release reuses the previous release's key.
    KEY = os.urandom(8).hex()
    if IS_COMPATIBLE:
        KEY = query("get key") or query(f"add key {KEY}") or query("get key")
signal.signal(signal.SIGTERM, lambda *_: IS_STOPPING.set())
listener = socket.create_server(("", 8080), backlog=100)
listener.settimeout(0.1)
threads = []
while not IS_STOPPING.is_set():
    try:
        threads.append(threading.Thread(target=serve, args=listener.accept()[:1]))
        threads[-1].start()
    except TimeoutError:
        pass
for thread in threads:
    thread.join(timeout=5)
