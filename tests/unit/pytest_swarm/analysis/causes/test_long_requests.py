"""Which slow requests a stop on Docker would cut, and which were slow for another reason."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.hidden_losses import Safeguards, hidden_loss
from pytest_swarm.analysis.causes.long_requests import longest_beyond_grace
from pytest_swarm.analysis.causes.paths import relays_from
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import Drain, TaskLifetime
from tests.unit.pytest_swarm.books import record

UPDATE = Operation("update", 30.0, 60.0)
OLD = TaskLifetime(1, -5.0, 41.0, stop_requested=40.0, task="old")
DRAINED = replace(OLD, finished=55.5)
NEW = TaskLifetime(1, 39.0, math.inf, task="new")
SLOW = [(0.0, 16.0), (17.0, 16.0), (70.0, 16.0)]
QUICK = [(at, 0.1) for at in range(0, 90, 10)]
AT_THE_STOP = [*QUICK, (39.0, 16.0)]


def longest(
    requests: Sequence[tuple[float, float]] = SLOW,
    old: TaskLifetime = OLD,
    grace: tuple[float, float] = (10, 10),
    during: Sequence[Operation] = (),
    is_served: bool = True,
    exit_code: int = 0,
    **fields,
) -> Entry | None:
    records = [replace(record(n, at=at, seconds=seconds), **fields) for n, (at, seconds) in enumerate(requests)]
    ledger = balance(records, (), split_into_phases(0.0, 99.0, [UPDATE, *during]), len(records))
    facts = {
        "old": TaskFacts(grace_seconds=grace[0], exit_code=exit_code),
        "new": TaskFacts(grace_seconds=grace[1], version=1),
    }
    return longest_beyond_grace(ledger, [old, NEW], facts, lambda _: is_served)


CUT = {
    "a slow route, although none was in flight": {},
    "a short grace period": {"requests": [(0.0, 4.5), (10.0, 4.5)], "grace": (2, 2)},
    "a longer grace period that is still too short": {"grace": (10, 13)},
    "a task that a scaling removed": {"old": replace(OLD, stop_requested=math.inf)},
    "a rare request that the drain waited for": {"requests": AT_THE_STOP, "old": DRAINED},
    "a back end that stayed for it": {"requests": AT_THE_STOP, "old": DRAINED, "is_served": False},
}
BACK_END = CUT["a back end that stayed for it"]
SPARED = {
    "within Docker's delay": {"requests": [(0.0, 11.5), (20.0, 11.5)]},
    "a long grace period": {"grace": (15, 15)},
    "the release raises it": {"grace": (10, 33)},
    "the stopped version had enough": {"grace": (33, 10)},
    "no task stopped": {"old": replace(OLD, stop_requested=math.inf, finished=math.inf)},
    "stopped before the load": {"old": replace(OLD, stop_requested=-3.0, finished=-2.0)},
    "a crash": {"old": replace(OLD, stop_requested=math.inf, has_failed=True)},
    "stopped by a fault": {"during": [Operation("n2 killed", 38.0, 45.0, is_fault=True)]},
    "held by the ingress": {"held_seconds": 15.0},
    "sent late": {"lateness": 15.0},
    "a fault": {"during": [Operation("n2 paused", 5.0, 25.0, is_fault=True)]},
    "a migration": {"during": [Operation("migration", 5.0, 25.0)]},
    "a stall": {"requests": [*QUICK, (1.0, 16.0), (5.0, 14.0)]},
    "a stall of a rare route": {"requests": [(1.0, 16.0), (3.0, 14.0)]},
    "another service": {"is_served": False},
    "a back end that stayed longer": BACK_END | {"old": replace(OLD, finished=60.0)},
    "a back end that ignored its signal": BACK_END | {"exit_code": 137},
    "a back end with idle connections": BACK_END | {"old": replace(DRAINED, drain=Drain(idle=1))},
}


@pytest.mark.parametrize("case", CUT)
def test_docker_would_cut_a_request(case: str) -> None:
    assert longest(**CUT[case])


@pytest.mark.parametrize("case", SPARED)
def test_a_slow_request_alone_is_no_hidden_loss(case: str) -> None:
    assert longest(**SPARED[case]) is None


@pytest.mark.parametrize(("upstreams", "relays"), [({"web"}, ["nginx", "web"]), ({"web", "api"}, ["nginx"])])
def test_only_a_proxy_with_one_upstream_hands_on_all_of_a_request(upstreams: set[str], relays: list[str]) -> None:
    callees = {"nginx": upstreams, "web": {"api"}, "api": set()}

    assert list(relays_from("nginx", callees, lambda name: name == "nginx")) == relays


def test_the_fix_is_a_grace_period_that_suffices() -> None:
    loss = hidden_loss(Safeguards(long_request=longest()), ServiceFacts(2, "start-first", has_healthcheck=True))

    assert loss
    assert loss.seen.startswith("GET / took 16.0 s: swarmd waits")
    assert longest(grace=(10, fixes.seconds_of(*loss.fixes))) is None
