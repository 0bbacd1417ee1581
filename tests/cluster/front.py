"""Calls the service `api` for each request, and responds with its status. It runs in the sample's image."""

import socket
import threading

VERSION = b"X-Version: 1\r\n"  # its own, which an update of `api` does not change


def serve(client: socket.socket) -> None:
    with client:
        if not client.recv(65536):
            return
        with socket.create_connection((b"api", 8080), timeout=10) as api:  # bytes: this Python has no IDNA codec
            api.sendall(b"GET / HTTP/1.1\r\nHost: api\r\nConnection: close\r\n\r\n")
            status, *_ = api.makefile("rb").readlines()
        client.sendall(status + VERSION + b"Content-Length: 0\r\nConnection: close\r\n\r\n")


if __name__ == "__main__":
    with socket.create_server(("", 8080)) as listener:
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],)).start()
