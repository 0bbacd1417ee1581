"""For each request, reads from the service `api` and then writes to it. It runs in the sample's image.

It keeps its connections, and neither checks one before it uses it nor retries a request. It obeys `Connection: close`.
"""

import signal
import socket
import sys
import threading

CONNECTIONS = 4
READ = b"GET / HTTP/1.1\r\nHost: api\r\n\r\n"
WRITE = b"POST / HTTP/1.1\r\nHost: api\r\nContent-Length: 1\r\n\r\nx"


class Api:
    """One keep-alive connection to the virtual IP. The sample's Python has no `http.client`."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self._stream = None

    def call(self, request: bytes) -> None:
        stream, self._stream = self._stream or connect(), None
        stream.write(request)
        stream.flush()
        status = stream.readline()
        if b" 200 " not in status:
            raise ConnectionError(f"the status line is {status!r}")
        headers = read_headers(stream)
        stream.read(int(headers[b"content-length"]))
        if headers.get(b"connection") == b"close":
            stream.close()
        else:
            self._stream = stream


def connect():
    with socket.create_connection((b"api", 8080), timeout=10) as connection:  # bytes: this Python has no IDNA codec
        return connection.makefile("rwb")  # it keeps the socket open


def read_headers(stream) -> dict[bytes, bytes]:
    headers = {}
    while line := stream.readline().strip():
        name, _, value = line.lower().partition(b":")
        headers[name] = value.strip()
    return headers


def serve(client: socket.socket, api: Api) -> None:
    with client:
        if not client.recv(65536):
            return
        status = b"200 OK"
        try:
            with api.lock:
                api.call(READ)
                api.call(WRITE)
        except OSError as error:
            sys.stderr.write(f"a call of api failed: {error!r}\n")
            status = b"500 Internal Server Error"
        client.sendall(b"HTTP/1.1 %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # PID 1 would ignore it, and delay the test's end by 10 s
    # The connections take turns. One that stayed idle would get no response that could announce its close.
    pool = [Api() for _ in range(CONNECTIONS)]
    with socket.create_server(("", 8080)) as listener:
        while True:
            for api in pool:
                threading.Thread(target=serve, args=(listener.accept()[0], api)).start()
