"""Whether a proxy still routes to stopped tasks, according to the nodes' conntrack tables."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.measure.observers.proxy_traffic import (
    STALE_TIMEOUT,
    TrafficSample,
    is_used_between,
    stale_addresses,
    stale_connections,
    wait_for_stale_upstreams,
)


def line(state: str, source: str, address: str, reply_source: str, port: int = 40000, seconds: int = 118) -> str:
    """As `conntrack -L` prints it."""
    return (
        f"tcp      6 {seconds} {state} src={source} dst={address} sport={port} dport=8080 "
        f"src={reply_source} dst={source} sport=8080 dport={port} [ASSURED] mark=1392508929 use=1"
    )


def task(address: str, state: str) -> dict[str, Any]:
    return {
        "DesiredState": state,
        "Status": {"State": state},
        "NetworksAttachments": [{"Addresses": [f"{address}/24"]}],
    }


def test_an_address_that_a_new_task_has_is_not_stale() -> None:
    tasks = [task("10.0.1.5", "shutdown"), task("10.0.1.6", "shutdown"), task("10.0.1.6", "running")]
    assert stale_addresses(tasks) == {"10.0.1.5"}


def test_only_connections_that_another_task_serves_count() -> None:
    """A connection that the old task itself served is no evidence for the time after its stop."""
    table = "\n".join(
        [
            line("TIME_WAIT", "10.0.1.2", "10.0.1.5", "10.0.1.5", port=1),
            line("TIME_WAIT", "10.0.1.2", "10.0.1.5", "10.0.1.8", port=2),
            line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.9", port=3),
            line("ESTABLISHED", "10.0.1.2", "10.0.1.7", "10.0.1.9", port=4),
            "udp      17 29 src=10.0.1.2 dst=10.0.1.5 sport=5 dport=53",
        ]
    )
    assert {key[1] for key in stale_connections(table, {"10.0.1.5"})} == {2, 3}


def seen(moment: float, *connections: tuple[int, int], requests: int = 1000) -> TrafficSample:
    """A sample of connections, each with its port and its remaining conntrack timeout."""
    table = "\n".join(line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.8", *each) for each in connections)
    return TrafficSample(moment, requests, 0, stale_connections(table, {"10.0.1.5"}))


@pytest.mark.parametrize(
    ("last", "expected"),
    [
        (seen(12.1, (1, 431997)), False),
        (seen(12.1), False),
        (seen(12.1, (1, 431999)), True),
        (seen(12.1, (1, 431998)), True),
        (seen(12.1, (1, 299)), True),
        (seen(12.1, (1, 431997), (2, 431997)), True),
        (seen(12.1, (1, 431997), requests=4), None),
        (seen(12.1, (1, 431999), requests=4), True),
    ],
    ids=[
        "it is kept, but not used",
        "it is closed",
        "it is used all the time",
        "it is used now and then",
        "it waits for a response",
        "there is another one",
        "few requests were sent meanwhile",
        "one request is enough to show it",
    ],
)
def test_an_up_to_date_proxy_neither_opens_nor_uses_a_stale_connection(
    last: TrafficSample, expected: bool | None
) -> None:
    assert is_used_between(seen(10.0, (1, 431999), requests=0), last) is expected


class Load:
    """A load behind a proxy, and the node that shows its connections."""

    def __init__(
        self,
        monkeypatch: pytest.MonkeyPatch,
        rate: float,
        conntrack_output: Callable[[float], str],
        seconds: float = math.inf,
    ) -> None:
        self.now = 0.0
        self.traffic: Any = SimpleNamespace(
            reader=SimpleNamespace(counts=lambda: Counter(answered=int(rate * min(self.now, seconds)))),
            has_ended=lambda: self.now >= seconds,
        )
        node = SimpleNamespace(is_down=False, run_command=lambda command: conntrack_output(self.now))
        self.cluster: Any = SimpleNamespace(network="own", nodes=[node], engine=SimpleNamespace(name="orchestrator"))
        self.service: Any = SimpleNamespace(tasks=lambda: [task("10.0.1.5", "shutdown")])
        clock = SimpleNamespace(monotonic=lambda: self.now, sleep=self._sleep)
        monkeypatch.setattr("pytest_swarm.measure.observers.proxy_traffic.time", clock)

    def wait(self) -> bool | None:
        return wait_for_stale_upstreams(self.cluster, self.service, self.traffic)

    def _sleep(self, seconds: float) -> None:
        self.now += seconds


def test_at_a_low_rate_a_moment_without_connections_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """The proxy needs its next connection only when the next request comes."""

    def conntrack_output(now: float) -> str:
        left = 299 if now % 4 else 431999  # every other sample sees an in-flight request
        return line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.8", seconds=left) if now else ""

    load = Load(monkeypatch, 5.0, conntrack_output)

    assert load.wait() is True
    assert load.now >= STALE_TIMEOUT


@pytest.mark.parametrize(("rate", "expected", "seconds"), [(20.0, False, 2.0), (1.0, False, 6.0), (0.1, None, 36.0)])
def test_a_proxy_has_no_stale_upstreams_if_enough_requests_went_elsewhere(
    monkeypatch: pytest.MonkeyPatch, rate: float, expected: bool | None, seconds: float
) -> None:
    load = Load(monkeypatch, rate, lambda now: "")

    assert load.wait() is expected
    assert load.now == seconds


@pytest.mark.parametrize(("outage", "expected", "seconds"), [(9.0, True, 36.0), (math.inf, None, 12.0)])
def test_a_proxy_that_fails_all_requests_may_return_to_its_stale_upstreams(
    monkeypatch: pytest.MonkeyPatch, outage: float, expected: bool | None, seconds: float
) -> None:
    used = line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.8", seconds=431999)
    load = Load(monkeypatch, 20.0, lambda now: used if now > outage else "")
    load.traffic.reader.counts = lambda: Counter(
        {"http-error": 20 * min(load.now, outage), "answered": 20 * max(load.now - outage, 0)}
    )

    assert (load.wait(), load.now) == (expected, seconds)


def test_a_proxy_that_fails_once_its_stale_upstreams_expire_still_has_them(monkeypatch: pytest.MonkeyPatch) -> None:
    used = line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.8", seconds=431999)
    load = Load(monkeypatch, 20.0, lambda now: used if now <= 30 else "")
    load.traffic.reader.counts = lambda: Counter(
        {"answered": 20 * min(load.now, 30), "http-error": 20 * max(load.now - 30, 0)}
    )

    assert load.wait() is True


def test_a_node_without_data_is_no_proof_that_the_proxy_stopped_sending(monkeypatch: pytest.MonkeyPatch) -> None:
    def conntrack_output(now: float) -> str:
        raise RuntimeError("the node's shell is gone")

    load = Load(monkeypatch, 20.0, conntrack_output)

    assert load.wait() is None
    load.cluster.engine.name = "docker"
    assert load.wait() is False


@pytest.mark.parametrize(
    ("seconds", "is_used", "expected"), [(1.0, False, None), (9.0, False, False), (9.0, True, None), (60.0, True, True)]
)
def test_a_load_that_ends_by_itself_shows_what_it_can(
    monkeypatch: pytest.MonkeyPatch, seconds: float, is_used: bool, expected: bool | None
) -> None:
    used = line("ESTABLISHED", "10.0.1.2", "10.0.1.5", "10.0.1.8", seconds=431999)
    load = Load(monkeypatch, 20.0, lambda now: used if is_used else "", seconds)

    assert load.wait() is expected
    assert load.now <= min(seconds, STALE_TIMEOUT) + 1.0, "the wait ends when the load can show no more"


@pytest.mark.parametrize(
    ("state", "seconds", "expected", "slept"),
    [("shutdown", math.inf, False, 36.0), ("shutdown", 9.0, None, 10.0), ("running", math.inf, False, 0.0)],
)
def test_without_access_to_nodes_the_load_continues_until_losses_would_show(
    monkeypatch: pytest.MonkeyPatch, state: str, seconds: float, expected: bool | None, slept: float
) -> None:
    load = Load(monkeypatch, 20.0, lambda now: "", seconds)
    load.cluster.network = None
    load.service.tasks = lambda: [task("10.0.1.5", state)]

    assert load.wait() is expected
    assert load.now == slept
