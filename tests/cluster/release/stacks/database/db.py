"""A password-protected database that stores one counter on a volume."""

import os
import signal
import socket
import threading

FILE = "/var/lib/db/orders"
LOCK = threading.Lock()
with open("/run/secrets/db_password") as secret:
    PASSWORD = secret.read()


def serve(port, handler):
    """Handle each connection in a thread until SIGTERM, then shut down gracefully."""
    listener = socket.create_server(("", port), backlog=100)
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    listener.settimeout(0.2)
    sessions = []
    while not stopping.is_set():
        try:
            connection, _ = listener.accept()
        except TimeoutError:
            continue
        sessions = [session for session in sessions if session.is_alive()]
        sessions.append(threading.Thread(target=handler, args=(connection,)))
        sessions[-1].start()
    for session in sessions:
        session.join()


def take_order(connection):
    with connection, connection.makefile("rw") as stream:
        if stream.readline().strip() != PASSWORD:
            stream.write("no\n")
            return
        with LOCK:
            orders = 0
            if os.path.exists(FILE):
                with open(FILE) as file:
                    orders = int(file.read())
            with open(FILE, "w") as file:
                file.write(str(orders + 1))
        stream.write(f"{orders + 1}\n")


serve(5432, take_order)
