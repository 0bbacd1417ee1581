"""An engine on a Unix socket that only serves logs, for the real docker-py client."""

from __future__ import annotations

import contextlib
import socketserver
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator

import docker


def frame(payload: bytes) -> bytes:
    return b"\1\0\0\0" + len(payload).to_bytes(4) + payload


@contextlib.contextmanager
def log_engine(
    chunks: Callable[[threading.Event], Iterable[bytes]], status: int = 200, timeout: float = 60
) -> Iterator[docker.APIClient]:
    """Yield a client whose requests all get these chunks. The event is set when the block ends."""
    ended = threading.Event()

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.1 %d X\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n" % status)
                for chunk in chunks(ended):
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
                self.wfile.write(b"0\r\n\r\n")

    with (
        tempfile.TemporaryDirectory() as folder,
        socketserver.ThreadingUnixStreamServer(f"{folder}/s", Handler) as server,
    ):
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with docker.APIClient(base_url=f"unix://{folder}/s", version="1.41", timeout=timeout) as api:
                yield api
        finally:
            ended.set()
            server.shutdown()
