"""`check` with a real load on a server that it overloads. The manager is a mock."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.load import overload
from pytest_swarm.measure import service_target
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.release.test_existing_service import NEW, Manager
from tests.unit.pytest_swarm.fake_engine import engine_at
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

pytestmark = pytest.mark.integration


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Manager]:
    """Its service has one worker that needs 80 ms for a request, and no queue."""
    worker, manager = threading.Lock(), Manager()

    def respond(_: Received) -> Reply:
        if not worker.acquire(blocking=False):
            return 503, {}, "busy"
        time.sleep(0.08)
        worker.release()
        return 200, {}, "ok"

    monkeypatch.setattr(overload, "_PERIOD_SECONDS", 0.6)
    monkeypatch.setattr(service_target, "AFTER_SECONDS", 1.0)
    with function_server(respond) as port, engine_at(tmp_path / "manager.sock") as engine:
        manager.spec["EndpointSpec"]["Ports"][0]["PublishedPort"] = port
        engine.responses |= manager.responses()
        manager.url = engine.url
        yield manager


def test_a_given_rate_that_overloads_stops_the_release(manager: Manager, capsys: pytest.CaptureFixture[str]) -> None:
    assert manager.run("check --rate 20") != 0

    header, problem = capsys.readouterr().out.split("\n\n")
    assert header == "UNPROVEN  nothing was updated"
    assert "the load of 20 per second overloads the application before the release" in unwrapped(problem)
    assert "use --rate " in unwrapped(problem)
    assert manager.changes == []


@pytest.mark.soak
def test_the_default_rate_is_lowered(manager: Manager, capsys: pytest.CaptureFixture[str]) -> None:
    manager.run("check --report-dir report")

    (run,) = json.loads(Path("report/summary.json").read_text())["runs"]
    assert "rate-lowered" in [each["code"] for each in run["findings"]]
    assert (run["lost"], manager.images) == (0, [NEW])
    assert "warning: the rate was lowered from 20 to " in capsys.readouterr().err
