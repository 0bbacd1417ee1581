"""The article's sample service: each request blocks for a second, and the response holds the start and end times.

The service is deliberately the worst case. On SIGTERM it exits immediately and drops its in-flight requests, unless
GRACEFUL=1. It uses one thread per connection, so several hundred requests can block at the same time.

Its image holds little more than this file and Python, and every millisecond of startup delays an update. It therefore
imports few modules, and implements a minimal subset of HTTP/1.1 itself.

Settings (environment): BLOCK_SECONDS, BOOT_SECONDS, CRASH_SECONDS, GRACEFUL, PORT, VERSION, TASK, NODE.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
import threading
import time
from typing import NamedTuple  # importing dataclasses would double the startup time

BACKLOG = 1024
STACK_BYTES = 256 * 1024  # per thread: hundreds of threads must fit into a small memory limit
RECEIVE_BYTES = 64 * 1024
MAX_HEAD_BYTES = 64 * 1024
MAX_BODY_BYTES = 64 * 1024 * 1024
IDLE_SECONDS = 120.0  # keep-alive timeout
DRAIN_SECONDS = 5.0  # during shutdown, how long to wait for the first request on a connection
IDLE_DRAIN_SECONDS = 1.0  # and for a further one, which may be in transit; its response closes the connection
HEALTH_PATH = "/health"
HEALTH_SECONDS = 5.0
STREAM_PATH = "/stream"  # responds in chunks, spread over the blocking time
STREAM_CHUNKS = 10
TERMINATED = 128 + signal.SIGTERM

STATUS_TEXTS = {200: "OK", 400: "Bad Request", 411: "Length Required", 413: "Content Too Large"}


class ConnectionClosed(Exception):
    """The client disconnected, or sent no further request."""


class BadRequest(Exception):
    """The server cannot parse or does not support the request."""

    def __init__(self, status: int) -> None:
        super().__init__(STATUS_TEXTS[status])
        self.status = status


class Settings(NamedTuple):
    port: int
    block_seconds: float
    boot_seconds: float
    graceful: bool
    version: str
    task: str
    node: str


class Request(NamedTuple):
    method: str
    path: str
    id: str
    keep_alive: bool


def read_settings() -> Settings:
    return Settings(
        port=int(os.environ.get("PORT", "8080")),
        block_seconds=float(os.environ.get("BLOCK_SECONDS", "1")),
        boot_seconds=float(os.environ.get("BOOT_SECONDS", "0")),
        graceful=os.environ.get("GRACEFUL", "") == "1",
        version=os.environ.get("VERSION") or _baked_version(),
        task=os.environ.get("TASK") or socket.gethostname(),
        node=os.environ.get("NODE", ""),
    )


class Server:
    """Accepts connections on one thread, and serves each connection on a separate thread."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._listener = socket.create_server(("", settings.port), backlog=BACKLOG, reuse_port=False)
        self._threads: set[threading.Thread] = set()
        # Closing the write end wakes every thread that waits for a request, and no wakeup can be missed.
        self._stopping, self._stop = os.pipe()
        self._stop_requested = False

    def request_stop(self) -> None:
        """Start a graceful shutdown. May be called from any thread."""
        if not self._stop_requested:
            self._stop_requested = True
            os.close(self._stop)

    def run(self) -> None:
        """Serve until a graceful shutdown is requested, then finish the accepted connections."""
        while not self._stop_requested:
            if self._listener in wait_readable(self._listener, self._stopping, None):
                self._accept()
        # Clients in the accept queue already consider themselves connected, so serve them too.
        self._listener.setblocking(False)
        try:
            while True:
                self._accept()
        except BlockingIOError:
            self._listener.close()
        for thread in list(self._threads):
            thread.join()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except ConnectionAbortedError:  # the client disconnected while in the accept queue
            return
        connection.setblocking(True)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        thread = threading.Thread(target=self._serve, args=(connection,), daemon=True)
        self._threads.add(thread)
        thread.start()

    def _serve(self, connection: socket.socket) -> None:
        try:
            with connection:
                reader = Reader(connection, self._stopping)
                while self._serve_one(connection, reader):
                    pass
        except (ConnectionClosed, OSError):
            pass  # the client records the outcome of the request
        finally:
            self._threads.discard(threading.current_thread())

    def _serve_one(self, connection: socket.socket, reader: Reader) -> bool:
        """Serve the next request, and return whether the connection stays open."""
        try:
            request = reader.read_request()
        except BadRequest as error:
            connection.sendall(self._response(error.status, str(error), "", keep_alive=False))
            return False
        if request.path == HEALTH_PATH:
            keep_alive = self._may_keep_alive(request)
            connection.sendall(self._response(200, "ok", request.id, keep_alive=keep_alive))
            return keep_alive
        self._log("received", request)
        if request.path == STREAM_PATH:
            return self._stream(connection, request)
        received = time.time_ns()
        time.sleep(self._settings.block_seconds)
        body = f"{format_time(received)},{format_time(time.time_ns())}"
        keep_alive = self._may_keep_alive(request)
        response = self._response(200, body, request.id, keep_alive=keep_alive, head=request.method == "HEAD")
        # Log first, so that every response is in the log even if the process is killed between the two steps.
        self._log("finished", request)
        connection.sendall(response)
        return keep_alive

    def _stream(self, connection: socket.socket, request: Request) -> bool:
        """Stream timestamps for as long as an ordinary request would block."""
        keep_alive = self._may_keep_alive(request)
        connection.sendall(self._head(200, "Transfer-Encoding: chunked", request.id, keep_alive))
        for _ in range(STREAM_CHUNKS):
            time.sleep(self._settings.block_seconds / STREAM_CHUNKS)
            chunk = f"{format_time(time.time_ns())}\n"
            connection.sendall(f"{len(chunk):x}\r\n{chunk}\r\n".encode())
        self._log("finished", request)
        connection.sendall(b"0\r\n\r\n")
        return keep_alive

    def _may_keep_alive(self, request: Request) -> bool:
        return request.keep_alive and not self._stop_requested

    def _response(self, status: int, body: str, request_id: str, *, keep_alive: bool, head: bool = False) -> bytes:
        content = body.encode()
        start = self._head(status, f"Content-Length: {len(content)}", request_id, keep_alive)
        return start if head else start + content

    def _head(self, status: int, framing: str, request_id: str, keep_alive: bool) -> bytes:
        lines = [
            f"HTTP/1.1 {status} {STATUS_TEXTS[status]}",
            "Content-Type: text/plain; charset=utf-8",
            framing,
            f"Connection: {'keep-alive' if keep_alive else 'close'}",
            f"X-Version: {self._settings.version}",
            f"X-Task: {self._settings.task}",
        ]
        if self._settings.node:
            lines.append(f"X-Node: {self._settings.node}")
        if request_id:
            lines.append(f"X-Request-Id: {request_id}")
        return ("\r\n".join(lines) + "\r\n\r\n").encode()

    def _log(self, event: str, request: Request) -> None:
        settings = self._settings
        fields = {"event": event, "id": request.id, "version": settings.version, "task": settings.task}
        text = ", ".join(f'"{name}": {json_string(value)}' for name, value in fields.items())
        line = f'{{{text}, "time": {time.time():.6f}, "path": {json_string(request.path)}}}\n'
        # A single unbuffered write: lines from different threads never interleave, and none waits in a buffer.
        os.write(sys.stdout.fileno(), line.encode())


class Reader:
    """Parses the requests on one connection."""

    def __init__(self, connection: socket.socket, stopping: int) -> None:
        self._connection = connection
        self._stopping = stopping
        self._buffer = b""
        self._is_first = True

    def read_request(self) -> Request:
        """Wait for the next request, and read it including its body."""
        self._await_first_byte()
        self._is_first = False
        while b"\r\n\r\n" not in self._buffer:
            if len(self._buffer) > MAX_HEAD_BYTES:
                raise BadRequest(413)
            self._receive()
        head, _, self._buffer = self._buffer.partition(b"\r\n\r\n")
        method, path, protocol, headers = parse_head(head)
        if headers.get("expect", "").lower() == "100-continue":
            self._connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        self._skip_body(headers)
        return Request(method, path, headers.get("x-request-id", ""), wants_keep_alive(protocol, headers))

    def _await_first_byte(self) -> None:
        """Wait for data. A shutdown only shortens the timeout: closing at once would lose a request in transit."""
        if self._buffer:
            return
        readable = wait_readable(self._connection, self._stopping, IDLE_SECONDS)
        if readable == [self._stopping]:
            readable = wait_readable(self._connection, None, DRAIN_SECONDS if self._is_first else IDLE_DRAIN_SECONDS)
        if self._connection not in readable:
            raise ConnectionClosed

    def _skip_body(self, headers: dict[str, str]) -> None:
        if "transfer-encoding" in headers:
            raise BadRequest(411)
        try:
            length = int(headers.get("content-length", "0"))
        except ValueError:
            raise BadRequest(400) from None
        if not 0 <= length <= MAX_BODY_BYTES:
            raise BadRequest(413)
        while len(self._buffer) < length:
            length -= len(self._buffer)
            self._buffer = b""
            self._receive()
        self._buffer = self._buffer[length:]

    def _receive(self) -> None:
        received = self._connection.recv(RECEIVE_BYTES)
        if not received:
            raise ConnectionClosed
        self._buffer += received


def parse_head(head: bytes) -> tuple[str, str, str, dict[str, str]]:
    """Return the method, the path, the protocol and the headers (with lowercase names) of a request."""
    first, *lines = head.decode("latin-1").split("\r\n")
    parts = first.split(" ")
    if len(parts) != 3 or not parts[2].startswith("HTTP/1."):
        raise BadRequest(400)
    headers = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon:
            raise BadRequest(400)
        headers[name.strip().lower()] = value.strip()
    return parts[0], parts[1], parts[2], headers


def wants_keep_alive(protocol: str, headers: dict[str, str]) -> bool:
    """Keep-alive is the default in HTTP/1.1, and opt-in in HTTP/1.0."""
    option = headers.get("connection", "").lower()
    return option != "close" if protocol == "HTTP/1.1" else option == "keep-alive"


def wait_readable(connection: socket.socket, stopping: int | None, seconds: float | None) -> list[socket.socket | int]:
    """Return the sources that become readable within the timeout. `stopping` does when its write end is closed."""
    sources: dict[int, socket.socket | int] = {connection.fileno(): connection}
    if stopping is not None:
        sources[stopping] = stopping
    poll = select.poll()  # unlike select, poll supports any descriptor number
    for descriptor in sources:
        poll.register(descriptor, select.POLLIN)
    ready = poll.poll(None if seconds is None else seconds * 1000)
    return [sources[descriptor] for descriptor, _ in ready]


def format_time(nanoseconds: int) -> str:
    """Format a timestamp as RFC 3339, in UTC and with nanoseconds."""
    seconds, fraction = divmod(nanoseconds, 1_000_000_000)
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}.{fraction:09d}Z"


def json_string(text: str) -> str:
    """Encode a JSON string. Importing the json module would take longer than the rest of the startup."""
    escaped = "".join(
        character if " " <= character <= "~" and character not in '"\\' else f"\\u{ord(character):04x}"
        for character in text
    )
    return f'"{escaped}"'


def check_health(port: int) -> int:
    """Run a health check from inside the image, which has no curl, and return its exit status."""
    try:
        with socket.socket() as connection:
            connection.settimeout(HEALTH_SECONDS)
            connection.connect(("127.0.0.1", port))
            connection.sendall(f"GET {HEALTH_PATH} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
            return 0 if connection.recv(RECEIVE_BYTES).startswith(b"HTTP/1.1 200 ") else 1
    except OSError:
        return 1


def main() -> None:
    """Run the server or, with `--check`, a health check against the running server."""
    settings = read_settings()
    if "--check" in sys.argv[1:]:
        sys.exit(check_health(settings.port))
    server: Server | None = None

    def handle_sigterm() -> None:
        signal.sigwait({signal.SIGTERM})
        if server is None or not settings.graceful:
            os._exit(TERMINATED)
        server.request_stop()

    # PID 1 of a container ignores SIGTERM by default. A signal handler would run only when the main thread wakes up,
    # so a signal that arrived just before that thread blocked would wait for the next client. Hence sigwait.
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    threading.stack_size(STACK_BYTES)
    threading.Thread(target=handle_sigterm, daemon=True).start()
    time.sleep(settings.boot_seconds)
    if crash_seconds := float(os.environ.get("CRASH_SECONDS", "0")):
        crash = threading.Timer(crash_seconds, os._exit, [1])
        crash.daemon = True
        crash.start()
    server = Server(settings)
    server.run()


def _baked_version() -> str:
    try:
        with open("/version", encoding="utf-8") as file:
            return file.read().strip()
    except OSError:
        return "0"


if __name__ == "__main__":
    main()
