"""The failure detector's set of dead nodes reaches the data plane."""

import asyncio
from collections.abc import Callable

import pytest

from orchestrator.agent import failure_watcher
from orchestrator.agent.failure_watcher import FailureWatcher
from orchestrator.model.gossip import GossipConfiguration
from tests.fakes.fake_data_plane import FakeDataPlane
from tests.support import virtual_time
from tests.support.until import until

DEADLINE_S = 20.0


class FakeDetector:
    """A `FailureDetector` whose dead nodes the test sets."""

    def __init__(self) -> None:
        self.dead: frozenset[str] = frozenset()
        self._changed = asyncio.Event()

    def set_dead(self, *node_ids: str) -> None:
        self.dead = frozenset(node_ids)
        self._changed.set()

    def configure(self, configuration: GossipConfiguration) -> None:
        raise NotImplementedError

    async def wait_changed(self) -> None:
        await self._changed.wait()
        self._changed.clear()

    async def run(self) -> None:
        raise NotImplementedError


def start_follower(
    detector: FakeDetector,
    data_plane: FakeDataPlane,
    on_dead_changed: Callable[[frozenset[str]], None] = lambda _: None,
) -> asyncio.Task[None]:
    return asyncio.create_task(FailureWatcher(detector, data_plane, on_dead_changed=on_dead_changed).run())


def test_dead_nodes_are_excluded_and_restored() -> None:
    async def scenario() -> None:
        detector, data_plane = FakeDetector(), FakeDataPlane()
        reported: list[frozenset[str]] = []
        running = start_follower(detector, data_plane, reported.append)
        for node_ids in (("n1",), ("n1", "n2"), ()):
            detector.set_dead(*node_ids)
            await until(lambda expected=frozenset(node_ids): data_plane.avoided == expected)  # type: ignore[misc]
            assert reported[-1] == frozenset(node_ids)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    virtual_time.run(scenario())


def test_exclusions_of_an_earlier_run_are_cleared_at_startup() -> None:
    async def scenario() -> None:
        data_plane = FakeDataPlane()
        data_plane.avoided = frozenset({"n1"})
        running = start_follower(FakeDetector(), data_plane)
        await until(lambda: not data_plane.avoided)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    virtual_time.run(scenario())


def test_kernel_error_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        detector, data_plane = FakeDetector(), FakeDataPlane()
        data_plane.failures = 2
        detector.set_dead("n1")
        running = start_follower(detector, data_plane)
        await until(lambda: data_plane.avoided == {"n1"})
        assert data_plane.failures == 0
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    monkeypatch.setattr(failure_watcher, "RETRY_INTERVAL_S", 0.01)
    virtual_time.run(scenario())
