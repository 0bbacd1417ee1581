"""Stores the posted paths in memory, so that an update loses them. It runs in the sample service's image."""

import os
import signal
import socket

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    listener, stored, version = socket.create_server(("", 8080)), {b"/"}, os.urandom(4).hex().encode()
    while True:
        with listener.accept()[0] as connection:
            method, _, rest = connection.recv(65536).partition(b" ")
            path = rest.partition(b" ")[0]
            if method == b"POST":
                stored.add(path)
            status = 200 if path in stored else 404
            connection.sendall(b"HTTP/1.1 %d X\r\nX-Version: %s\r\nContent-Length: 0\r\n\r\n" % (status, version))
