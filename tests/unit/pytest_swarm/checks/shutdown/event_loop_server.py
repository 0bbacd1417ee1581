"""A server with one thread that writes in blocking mode, and exits at once when its loop notices SIGTERM."""

import ctypes
import select
import signal
import socket
import sys

PR_SET_PTRACER = 0x59616D61
ctypes.CDLL(None).prctl(PR_SET_PTRACER, ctypes.c_ulong(-1), 0, 0, 0)
signals = []
signal.signal(signal.SIGTERM, lambda *arguments: signals.append(arguments))
listener = socket.create_server(("127.0.0.1", 0), backlog=128)
sys.stdout.write(f"{listener.getsockname()[1]}\n")
sys.stdout.flush()
received = {}
while not signals:
    for ready in select.select([listener, *received], [], [], 0.01)[0]:
        if ready is listener:
            received[listener.accept()[0]] = b""
            continue
        data = ready.recv(65536)
        received[ready] += data
        if b"\r\n\r\n" in received[ready]:
            ready.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        if not data or b"\r\n\r\n" in received[ready]:
            del received[ready]
            ready.close()
