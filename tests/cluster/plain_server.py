"""A web server for features that the sample service lacks. It runs in that service's image, which has few modules.

It accepts uploads, sends the number of bytes given in the path, redirects to its own host name, and echoes data after a
protocol upgrade.
"""

import socket
import threading
import time

BLOCK = 65536
# The handshake response for the example key of RFC 6455.
ACCEPTED = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
)


def serve(connection: socket.socket) -> None:
    """Serve one request."""
    received = b""
    while b"\r\n\r\n" not in received:
        received += connection.recv(BLOCK)
    head, _, body = received.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    headers = {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}
    path = first.split()[1]
    if "upgrade" in headers:
        connection.sendall(ACCEPTED)
        while data := connection.recv(BLOCK):
            connection.sendall(data)
    elif path == "/stream":
        connection.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nfirst ")
        time.sleep(1)
        connection.sendall(b"last")
    elif path.startswith("/received"):
        size = len(body)
        while size < int(headers.get("content-length", 0)):
            size += len(connection.recv(BLOCK))
        response = f"{len(head)} {size}".encode()
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(response), response))
    elif path == "/moved":
        location = f"Location: http://{headers['host']}/7"
        connection.sendall(f"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n{location}\r\n\r\n".encode())
    else:
        size = int(path[1:])
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
        for start in range(0, size, BLOCK):
            connection.sendall(bytes(min(BLOCK, size - start)))
    connection.close()


if __name__ == "__main__":
    listener = socket.create_server(("", 8080))
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
