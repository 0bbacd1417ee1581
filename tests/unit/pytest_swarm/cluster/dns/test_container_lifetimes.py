"""Container lifetimes are recorded, including those of removed containers."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError, NotFound

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.dns import container_lifetimes
from pytest_swarm.cluster.dns.container_lifetimes import LifetimeRecorder
from pytest_swarm.cluster.dns.ledger import Life
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

BORN = "2026-11-29T03:00:00.5Z"
DIED = "2026-11-29T03:01:00Z"


def shown(name: str, address: str, *, died: str = "") -> dict[str, Any]:
    return {
        "Id": name,
        "State": {"StartedAt": BORN, "FinishedAt": died or "0001-01-01T00:00:00Z", "Running": not died},
        "Config": {"Labels": {"com.docker.swarm.task.name": f"web.1.{name}"}},
        "NetworkSettings": {"Networks": {"webnet": {"IPAMConfig": {"IPv4Address": address}, "IPAddress": ""}}},
    }


class Engine:
    """One node's fake engine, which returns its containers and, on each query, its events."""

    def __init__(self) -> None:
        self.present: dict[str, dict[str, Any]] = {}
        self.happened: list[dict[str, Any]] = []
        self.refusals: list[Exception] = []
        self.queries: list[tuple[str, float]] = []
        """The `since` and `until` of each query for events."""
        self.inspected: set[str] = set()
        self.name, self.is_killed, self.looked = "n1", False, 0
        api = SimpleNamespace(base_url="http://n1", api_version="1.45", get=self.events, inspect_container=self.inspect)
        self.client = SimpleNamespace(api=api, containers=SimpleNamespace(list=self.listed))

    @property
    def is_down(self) -> bool:
        self.looked += 1
        return self.is_killed

    def listed(self, *, all: bool, filters: dict[str, str], ignore_removed: bool) -> list[Any]:
        assert all
        assert ignore_removed
        assert filters == {"label": "com.docker.swarm.service.id=service"}
        return [SimpleNamespace(id=each["Id"], attrs=each) for each in self.present.values()]

    def events(self, url: str, *, params: dict[str, str], timeout: float) -> Any:
        assert url == "http://n1/v1.45/events"
        assert json.loads(params["filters"])["event"] == ["start", "die"]
        assert timeout > 0
        self.queries.append((params["since"], float(params["until"])))
        if self.refusals:
            raise self.refusals.pop()
        text = "".join(json.dumps(event) + "\n" for event in self.happened)
        return SimpleNamespace(raise_for_status=lambda: None, text=text)

    def inspect(self, name: str) -> dict[str, Any]:
        try:
            shown = self.present[name]
        except KeyError:
            raise NotFound(name) from None
        self.inspected.add(name)
        return shown

    def emit(self, action: str, name: str, at: float = 0.0) -> None:
        self.happened.append({"Action": action, "Actor": {"ID": name}, "timeNano": int(at * 1e9)})


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Engine:
    monkeypatch.setattr(container_lifetimes, "POLL_SECONDS", 0.01)
    return Engine()


def started(engine: Engine) -> LifetimeRecorder:
    lives = LifetimeRecorder([engine], "service")  # type: ignore[list-item]
    lives.start()
    return lives


def wait_for(condition: Callable[[], bool], what: str) -> None:
    wait_until(lambda: Done(None) if condition() else NotYet("not yet"), what=what, timeout=10.0, interval=0.01)


def test_existing_containers_come_from_the_listing(engine: Engine) -> None:
    engine.present = {"old": shown("old", "10.0.1.5", died=DIED), "new": shown("new", "10.0.1.6")}
    assert set(started(engine).finish()) == {
        Life("10.0.1.5", "web.1.old", parse_timestamp(BORN), parse_timestamp(DIED)),
        Life("10.0.1.6", "web.1.new", parse_timestamp(BORN)),
    }


def test_a_container_that_is_removed_meanwhile_is_recorded_with_its_end(engine: Engine) -> None:
    engine.present = {"old": shown("old", "10.0.1.5")}
    lives = started(engine)
    engine.present.clear()
    engine.emit("die", "old", at=1000.25)
    assert lives.finish() == (Life("10.0.1.5", "web.1.old", parse_timestamp(BORN), 1000.25),)


@pytest.mark.parametrize(
    ("node", "after_start", "stopped"),
    [("n1", 10.0, 10.0), ("n2", 10.0, 59.5), ("n1", -10.0, 59.5), ("n1", 90.0, 59.5)],
    ids=["its node", "another node", "before its start", "after its exit"],
)
def test_a_container_ends_when_its_node_is_killed(
    engine: Engine, node: str, after_start: float, stopped: float
) -> None:
    born = parse_timestamp(BORN)
    kill = Operation("killed", born + after_start, born + after_start + 5, is_fault=True, killed=(node,))
    engine.present = {"old": shown("old", "10.0.1.5", died=DIED)}

    (life,) = started(engine).finish([kill])

    assert life.stopped == born + stopped


def test_a_node_that_is_still_dead_is_not_read(engine: Engine) -> None:
    engine.present = {"old": shown("old", "10.0.1.5")}
    lives = started(engine)
    lives.stop()
    engine.refusals = [OSError("dead")]
    kill = Operation("n1 killed", parse_timestamp(DIED), math.inf, is_fault=True, killed=("n1",))

    assert [life.stopped for life in lives.finish([kill])] == [kill.started]


def test_a_short_lived_container_is_recorded(engine: Engine) -> None:
    lives = started(engine)
    engine.present = {"brief": shown("brief", "10.0.1.7")}
    engine.emit("start", "brief")
    wait_for(lambda: "brief" in engine.inspected, "the new container to be looked at")
    engine.present.clear()
    engine.emit("die", "brief", at=1000.0)
    engine.emit("start", "gone before the inspection")
    assert lives.finish() == (Life("10.0.1.7", "web.1.brief", parse_timestamp(BORN), 1000.0),)


def test_an_error_misses_no_event(engine: Engine) -> None:
    engine.present = {"old": shown("old", "10.0.1.5")}
    engine.refusals = [APIError("no"), OSError("broken")]
    lives = started(engine)
    engine.emit("die", "old", at=1000.25)
    engine.present.clear()
    wait_for(lambda: len(engine.queries) >= 4, "responses after the refusals")
    (life,) = lives.finish()
    assert life.stopped == 1000.25
    assert len({since for since, _ in engine.queries}) == 1
    assert engine.queries == sorted(engine.queries)


def test_finishing_a_watch_raises_an_engine_error(engine: Engine) -> None:
    lives = started(engine)
    lives.stop()
    engine.refusals = [OSError("broken")]
    with pytest.raises(OSError, match="broken"):
        lives.finish()


def test_a_listing_error_is_raised(engine: Engine) -> None:
    broken = Engine()
    del broken.client.containers.list
    lives = LifetimeRecorder([engine, broken], "service")  # type: ignore[list-item]
    with pytest.raises(AttributeError):
        lives.start()
    lives.stop()


def test_a_node_that_is_down_is_not_polled(engine: Engine) -> None:
    engine.is_killed = True
    lives = started(engine)
    wait_for(lambda: engine.looked > 1, "a look at the node")
    lives.stop()
    assert engine.queries == []


def test_a_container_that_never_started_has_no_lifetime(engine: Engine) -> None:
    engine.present = {"new": shown("new", "10.0.1.6")}
    engine.present["new"]["State"]["StartedAt"] = "0001-01-01T00:00:00Z"
    assert started(engine).finish() == ()
