from collections.abc import Callable, Iterator

import pytest

from pytest_swarm.checks.release.observers import logged_errors
from pytest_swarm.checks.release.stages import proxy
from tests.unit.pytest_swarm import memory_network
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import checking


@pytest.fixture
def check() -> Iterator[Callable]:
    with checking() as run:
        yield run


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """The servers on the loopback log before they respond."""
    for name in ("LOG_DELAY_SECONDS", "JOB_SECONDS"):
        monkeypatch.setattr(logged_errors, name, 0.0)
    monkeypatch.setattr(proxy, "_POLL_SECONDS", 0.002)


@pytest.fixture(autouse=True)
def _network(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """The scenarios run in memory. The costlier ones are integration tests, which also cover the real sockets."""
    if not request.node.get_closest_marker("integration"):
        memory_network.install(monkeypatch)
