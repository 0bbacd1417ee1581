"""The shop: each request adds an order to the database."""

import signal
import socket
import sys
import threading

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


def exchange(host, port, request):
    with socket.create_connection((host.encode(), port), timeout=5) as connection:
        connection.sendall(request.encode())
        return connection.makefile().readline()


def handle_request(connection):
    with connection, connection.makefile("rw", newline="") as stream:
        path = stream.readline().split()[1]
        while stream.readline().strip():
            pass
        text = "open\n" if path == "/health" else "order " + exchange("db", 5432, f"{PASSWORD}\n")
        stream.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(text)}\r\nConnection: close\r\n\r\n{text}")


if "--check" in sys.argv:
    sys.exit("200" not in exchange("127.0.0.1", 8000, "GET /health HTTP/1.1\r\n\r\n"))
exchange("db", 5432, f"{PASSWORD}\n")  # fail at startup if the database is unreachable
serve(8000, handle_request)
