"""Runs the load generator in a separate process, as a load container does, against the loopback interface."""

from __future__ import annotations

import atexit
import dataclasses
import functools
import importlib.metadata
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from packaging.version import Version

import swarm_loadgen
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.load.generator_config import build_config, builtin_workload, user_workload
from swarm_loadgen.config import ClosedLoad, Config, UrlClients
from swarm_loadgen.record import ClientRecord

ROOT = Path(swarm_loadgen.__file__).parents[1]
LONGEST_SECONDS = 120
READ_TIMEOUT = 10.0
"""Generous, because the machine may be busy."""
needs_final_statistics = pytest.mark.skipif(
    Version(importlib.metadata.version("locust")) < Version("2.48"), reason="Locust's CSV files lack the last second"
)


def run_closed(directory: Path, targets: str, **settings: Any) -> list[ClientRecord]:
    return run_open(directory, targets, **{"users": 4, "failure_pause": 0, **settings})


def run_open(directory: Path, targets: str, **settings: Any) -> list[ClientRecord]:
    status, output = run_locust(config_for(directory, targets, **settings))
    assert status == 0, output
    return records_in(directory / "requests.jsonl")


def config_for(
    directory: Path, targets: str, *, control: str = "", url_clients: UrlClients | None = None, **keywords: Any
) -> Config:
    """Write the targets file, and configure a built-in load. Unlike in `load()`, an open load may set `requests`."""
    requests = keywords.pop("requests", 500)
    settings = dataclasses.replace(parse_settings({"read_timeout": READ_TIMEOUT, **keywords}), requests=requests)
    workload = builtin_workload(settings, url_clients)
    if isinstance(workload, ClosedLoad):
        workload = dataclasses.replace(workload, stagger=0.1)
    (directory / "targets").write_text(targets)
    return build_config(settings, workload, "run", control, str(directory), str(directory))


def run_user_file(settings: LoadSettings, target: str, *, control: str = "", targets: str = "") -> tuple[int, str]:
    """Run a user's Locust file, with the results in its folder. The targets are by default only its host's."""
    assert settings.locustfile is not None
    folder = str(settings.locustfile.parent)
    Path(folder, "targets").write_text(targets or target)
    workload = user_workload(settings, str(settings.locustfile), target)
    return run_locust(build_config(settings, workload, "load1", control, folder, folder), settings.env)


def records_in(path: Path) -> list[ClientRecord]:
    return [ClientRecord.from_json(json.loads(line)) for line in path.read_text().splitlines()]


def run_locust(config: Config, environment: Mapping[str, str] | None = None) -> tuple[int, str]:
    """Return the generator's exit status and its output."""
    with tempfile.TemporaryDirectory() as files:
        locust = start_locust(config, Path(files), environment)
        return locust.wait(LONGEST_SECONDS), Path(files, "output").read_text()


def start_locust(config: Config, files: Path, environment: Mapping[str, str] | None = None) -> ForkedLocust:
    (files / "config.json").write_text(config.to_json())
    environment = {**(environment or {}), "PYTHONPATH": str(ROOT)}
    return ForkedLocust([str(files / "config.json")], Path(config.results), environment, files / "output")


class ForkedLocust:
    """A running generator, with the methods of `subprocess.Popen` that a load needs. Only one runs at a time."""

    def __init__(
        self,
        arguments: Sequence[str],
        directory: Path,
        environment: Mapping[str, str],
        output: Path,
        **_: object,
    ) -> None:
        server = _server()
        assert server.stdin is not None
        assert server.stdout is not None
        self._replies = server.stdout
        self.returncode: int | None = None
        job = {
            "arguments": list(arguments),
            "directory": str(directory),
            "environment": {**os.environ, **environment},
            "output": str(output),
        }
        server.stdin.write(f"{json.dumps(job)}\n".encode())
        self.pid = int(self._replies.readline())

    def poll(self) -> int | None:
        if self.returncode is None and select.select([self._replies], [], [], 0)[0]:
            self.returncode = int(self._replies.readline())
        return self.returncode

    def wait(self, timeout: float = LONGEST_SECONDS) -> int:
        if self.returncode is None and not select.select([self._replies], [], [], timeout)[0]:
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
    """The fork server that all tests of this process share."""
    server = subprocess.Popen(
        [sys.executable, str(Path(__file__).with_name("locust_server.py"))],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,  # select would miss data that is already buffered
    )
    atexit.register(_end, server)
    return server


def _end(server: subprocess.Popen[bytes]) -> None:
    server.communicate(timeout=10)
