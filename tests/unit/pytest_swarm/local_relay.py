"""An engine whose containers are local processes, so that the relay's real program runs without Docker."""

from __future__ import annotations

import contextlib
import signal
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any


class Container:
    """Runs the last word of the entrypoint with Python, and frames its output as the engine does."""

    def __init__(self, program: str, options: dict[str, Any]) -> None:
        self.options = options
        self._program = program
        self._client, self._engine = socket.socketpair()
        self._process: subprocess.Popen[bytes] | None = None
        self._copying = threading.Thread(target=self._copy_output, daemon=True)

    def attach_socket(self, params: object) -> socket.socket:
        return self._client

    def start(self) -> None:
        command = [sys.executable, "-ISc", self._program]
        self._process = subprocess.Popen(command, stdin=self._engine, stdout=subprocess.PIPE, bufsize=0)
        self._copying.start()

    def disconnect(self) -> None:
        """Break the connection, as a network does."""
        with contextlib.suppress(OSError):
            self._engine.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def stalled(self) -> Iterator[None]:
        """Carry nothing, but keep the connection open."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def remove(self, **_: object) -> None:
        self.disconnect()
        if self._process is not None:
            self._copying.join()
            self._process.communicate()
            self._process = None
        self._engine.close()

    def _copy_output(self) -> None:
        assert self._process is not None
        assert self._process.stdout is not None
        while data := self._process.stdout.read(32 * 1024):
            with contextlib.suppress(OSError):
                self._engine.sendall(struct.pack(">BxxxL", 1, len(data)) + data)
        self.disconnect()


class Host:
    """`prelude` is Python code that runs before the relay's program."""

    def __init__(self, prelude: str = "") -> None:
        self.containers = self
        self.created: list[Container] = []
        self._prelude = prelude

    def create(self, image: str, entrypoint: list[str], **options: Any) -> Container:
        self.created.append(Container(self._prelude + entrypoint[-1], options))
        return self.created[-1]


@contextlib.contextmanager
def listening() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)
        yield server
