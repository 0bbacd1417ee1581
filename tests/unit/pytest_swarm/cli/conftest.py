"""`watch` commands run in a temporary folder, without Docker or CI, and with a short baseline."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

import pytest_swarm.watch.url_target
from pytest_swarm.load.launcher import ProcessLauncher
from tests.unit.pytest_swarm.locust_runs import ForkedLocust


@pytest.fixture(autouse=True)
def nowhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(pytest_swarm.watch.url_target, "_MEASURE_SECONDS", 0.5)
    monkeypatch.setattr(ProcessLauncher, "_run_locust", _run_locust)


def _run_locust(place: ProcessLauncher, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Start Locust in a fork, to save the second that its import takes; `test_watch.py` also runs a real process."""
    command = Path(arguments[-1])
    path = {"PYTHONPATH": os.pathsep.join([place.files, place.user])}
    results = Path(place.results)
    place._locust = ForkedLocust([str(command)], results, path | dict(environment), place._log)  # type: ignore[assignment]
