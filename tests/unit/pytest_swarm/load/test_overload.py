"""When a load counts as an overload, on simulated servers."""

from __future__ import annotations

import dataclasses
import heapq
from collections.abc import Callable

import pytest

from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.load.overload import DECISION_SECONDS, LoadCapacity, Overload, assess
from swarm_loadgen.record import ClientRecord
from tests.unit.pytest_swarm.books import record

Server = Callable[[int, float], ClientRecord]


def workers(count: int, *seconds: float, frozen: tuple[float, float] = (0.0, 0.0), queue: bool = True) -> Server:
    """A server whose routes take `seconds`. Without a `queue`, it returns 503 if no worker is free."""
    free = [0.0] * count

    def serve(number: int, at: float) -> ClientRecord:
        route = number % len(seconds)
        if free[0] > at and not queue:
            return dataclasses.replace(record(number, "http-error", at=at, seconds=0.001), status=503, path=f"/{route}")
        start = max(at, free[0])
        end = (frozen[1] if frozen[0] <= start < frozen[1] else start) + seconds[route]
        heapq.heapreplace(free, end)
        return dataclasses.replace(record(number, at=at, seconds=end - at), path=f"/{route}")

    return serve


def load(rate: float, *alone: float) -> LoadSettings:
    routes = (RouteSettings(path=f"/{index}", name=f"/{index}", seconds=each) for index, each in enumerate(alone))
    return dataclasses.replace(parse_settings({"rate": rate}), routes=tuple(routes))


def decide(server: Server, settings: LoadSettings) -> tuple[Overload | LoadCapacity, float]:
    """Return the decision, and how many seconds it took after the warm-up."""
    assert settings.rate
    records = [server(number, number / settings.rate) for number in range(int(100 * settings.rate))]
    began = sorted(each.finished for each in records)[settings.warm_up - 1]
    for tick in range(int(4 * DECISION_SECONDS) + 1):
        ended = [each for each in records if each.finished <= began + tick / 4]
        found = assess(ended, settings, began + tick / 4, must_decide=tick / 4 >= DECISION_SECONDS)
        if found is not LoadCapacity.UNKNOWN:
            break
    return found, tick / 4


@pytest.mark.parametrize(
    ("server", "settings", "longest"),
    [
        pytest.param(workers(2, 0.01), load(20), 0, id="fast"),
        pytest.param(workers(4, 0.3), load(2), 0, id="low rate"),
        pytest.param(workers(20, 0.01, 0.01, 2.0), load(20, 0.01, 0.01, 2.0), 0, id="one slow route"),
        pytest.param(workers(100, 3.0), load(20), 2.5, id="slow but steady"),
        pytest.param(workers(20, 0.4), load(20, *[0.01] * 60), 3, id="slower than alone, but steady"),
        pytest.param(workers(2, 0.02, frozen=(0.3, 3.0)), load(20), 2, id="hiccup"),
        pytest.param(workers(2, 0.02, frozen=(0.3, 9.0)), load(20), 4, id="long pause"),
        pytest.param(workers(1, 0.035, frozen=(0.1, 5.0)), load(20), 15, id="cold start that drains slowly"),
    ],
)
def test_a_sustained_load_is_accepted_soon(server: Server, settings: LoadSettings, longest: float) -> None:
    found, waited = decide(server, settings)
    assert found is LoadCapacity.SUFFICIENT
    assert waited <= longest


@pytest.mark.parametrize(
    ("server", "settings", "capacity", "symptom"),
    [
        (lambda: workers(1, 0.2), load(20), 5, "latency rose from 0.20 s to"),
        (lambda: workers(1, 0.07), load(20), 14, "latency rose"),
        (lambda: workers(30, 3.0), load(20), 10, "latency rose from 3.00 s to"),
        (lambda: workers(2, *[0.7] * 40), load(5, *[0.7] * 40), 2.8, "latency rose"),
        (lambda: workers(2, 0.2, queue=False), load(20), 10, "requests failed that succeed alone"),
    ],
)
def test_an_overload_comes_with_a_rate_that_is_sustained(
    server: Callable[[], Server], settings: LoadSettings, capacity: float, symptom: str
) -> None:
    found, waited = decide(server(), settings)

    assert isinstance(found, Overload)
    assert symptom in found.symptom
    assert waited < 20
    assert capacity / 4 <= found.sustainable <= capacity * 0.6
    assert str(found.message).endswith(f"use rate={found.sustainable:g}")
    assert decide(server(), dataclasses.replace(settings, rate=found.sustainable))[0] is LoadCapacity.SUFFICIENT


def test_no_rate_is_suggested_below_the_lowest() -> None:
    found, _ = decide(workers(1, 2.0), load(1))
    assert isinstance(found, Overload)
    assert not found.can_lower
    assert "more resources" in str(found.message)


@pytest.mark.parametrize(
    ("fate", "status", "path"), [("refused", None, "/0"), ("http-error", 401, "/0"), ("http-error", 500, "/1")]
)
def test_failures_that_any_rate_would_have_are_no_overload(fate: str, status: int | None, path: str) -> None:
    def serve(number: int, at: float) -> ClientRecord:
        good = dataclasses.replace(record(number, at=at, seconds=0.01), path="/0")
        return dataclasses.replace(good, request_class=fate, status=status, path=path) if number % 2 else good

    assert decide(serve, load(20, 0.01, 0.01)) == (LoadCapacity.SUFFICIENT, 0)
