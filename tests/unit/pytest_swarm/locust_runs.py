"""Runs the plugin's Locust files in a process of their own, as a load container does, against the loopback."""

from __future__ import annotations

import atexit
import functools
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

import swarm_loadgen.locustfiles
from pytest_swarm.analysis.ledger import ClientRecord

CLOSED = Path(swarm_loadgen.locustfiles.__file__).with_name("closed_load.py")
LONGEST_SECONDS = 120
PATIENCE = "10"
"""Seconds that a client waits for an answer. On a busy machine half a second is too little."""
OPEN = CLOSED.with_name("open_schedule.py")


def run_closed(directory: Path, *arguments: str) -> list[ClientRecord]:
    users = ("-u", "4", "-r", "4", "--failure-pause", "0", "--stagger", "0.1")
    return _run(CLOSED, directory, *users, *arguments)


def run_open(directory: Path, *arguments: str) -> list[ClientRecord]:
    return _run(OPEN, directory, "-u", "1", *arguments)


def records_in(path: Path) -> list[ClientRecord]:
    return [ClientRecord.from_json(json.loads(line)) for line in path.read_text().splitlines()]


def _run(locustfile: Path, directory: Path, *arguments: str) -> list[ClientRecord]:
    command = ["--headless", "--only-summary", "--exit-code-on-error", "0"]
    command += ["-f", str(locustfile), "--records", str(directory), "--read-timeout", PATIENCE]
    command += ["--csv", str(directory / "locust"), *arguments]
    status, output = run_locust(command, locustfile.parents[2], {})
    assert status == 0, output
    return records_in(directory / "requests.jsonl")


def run_locust(arguments: Sequence[str], directory: Path, environment: Mapping[str, str]) -> tuple[int, str]:
    """What `python -m locust` with these arguments ends with, and what it prints."""
    with tempfile.NamedTemporaryFile() as output:
        locust = ForkedLocust(arguments, directory, environment, Path(output.name))
        return locust.wait(LONGEST_SECONDS), Path(output.name).read_text()


class ForkedLocust:
    """A Locust that runs, with the methods of `subprocess.Popen` that a load needs. There is one at a time."""

    def __init__(
        self,
        arguments: Sequence[str],
        directory: Path,
        environment: Mapping[str, str],
        output: Path,
        *,
        is_prepared: bool = False,
    ) -> None:
        server = _server()
        assert server.stdin is not None
        assert server.stdout is not None
        self._answers = server.stdout
        self.returncode: int | None = None
        job = {
            "arguments": list(arguments),
            "directory": str(directory),
            "environment": {**os.environ, **environment},
            "output": str(output),
            "is_prepared": is_prepared,
        }
        server.stdin.write(f"{json.dumps(job)}\n".encode())
        self.pid = int(self._answers.readline())

    def poll(self) -> int | None:
        if self.returncode is None and select.select([self._answers], [], [], 0)[0]:
            self.returncode = int(self._answers.readline())
        return self.returncode

    def wait(self, timeout: float = LONGEST_SECONDS) -> int:
        if self.returncode is None and not select.select([self._answers], [], [], timeout)[0]:
            raise subprocess.TimeoutExpired("locust", timeout)
        status = self.poll()
        assert status is not None
        return status

    def terminate(self) -> None:
        self._send(signal.SIGTERM)

    def kill(self) -> None:
        self._send(signal.SIGKILL)

    def _send(self, number: signal.Signals) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)


@functools.cache
def _server() -> subprocess.Popen[bytes]:
    """One for all tests of this process."""
    server = subprocess.Popen(
        [sys.executable, str(Path(__file__).with_name("locust_server.py"))],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,  # what a buffer had read already, select would not see
    )
    atexit.register(_end, server)
    return server


def _end(server: subprocess.Popen[bytes]) -> None:
    server.communicate(timeout=10)
