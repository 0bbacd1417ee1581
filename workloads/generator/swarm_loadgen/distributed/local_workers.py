"""Starts the workers on the master's machine. They are forks, which spares each the import of Locust."""

from __future__ import annotations

import os
import secrets
from typing import BinaryIO, NamedTuple


class Invitation(NamedTuple):
    """What a fork needs to join. The token tells it apart from any other process that can reach the master's port."""

    port: int
    token: str


class LocalWorker:
    """The master's handle for a fork."""

    def __init__(self, pid: int, pipe: BinaryIO, token: str) -> None:
        self.token = token
        self.pipe = pipe
        self._pid = pid
        self._exit_code: int | None = None

    def invite(self, port: int) -> None:
        with self.pipe:
            self.pipe.write(str(port).encode())

    def exit_code(self) -> int | None:
        """Return the exit code, which is negative after a signal; None while the process runs."""
        if self._exit_code is None:
            pid, status = os.waitpid(self._pid, os.WNOHANG)
            if pid:
                self._exit_code = os.waitstatus_to_exitcode(status)
        return self._exit_code


def fork_workers(count: int) -> list[LocalWorker] | Invitation:
    """Return the workers in this process. In each fork, return its invitation once the master listens."""
    workers: list[LocalWorker] = []
    for _ in range(count):
        token = secrets.token_hex(16)
        reading, writing = _pipe()
        pid = os.fork()
        if pid == 0:
            for pipe in (writing, *(worker.pipe for worker in workers)):
                pipe.close()
            return Invitation(_read_port(reading), token)
        reading.close()
        workers.append(LocalWorker(pid, writing, token))
    return workers


def _pipe() -> tuple[BinaryIO, BinaryIO]:
    """Return files, because gevent's `os.close` waits for the event loop, which does not run yet."""
    reading, writing = os.pipe()
    return open(reading, "rb", buffering=0), open(writing, "wb", buffering=0)


def _read_port(pipe: BinaryIO) -> int:
    with pipe:
        port = pipe.read()
    if not port:
        # The master has ended, and its error must remain the last output.
        os._exit(1)
    return int(port)
