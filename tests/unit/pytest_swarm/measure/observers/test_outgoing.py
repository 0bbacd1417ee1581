"""A caller's unanswered connection attempts show that it kept the address of a stopped task."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.measure.observers.outgoing import read_outgoing, stale_addresses
from pytest_swarm.measure.observers.unobserved import Unobserved

ATTEMPT = (
    "tcp      6 {} SYN_SENT src=10.0.1.7 dst={} sport=47072 dport=8080 [UNREPLIED] "
    "src=10.0.1.2 dst=10.0.1.7 sport=8080 dport=47072 mark=0 use=1"
)


@pytest.mark.parametrize(
    ("expires_in", "address", "stale_seconds"),
    [(115, "10.0.1.2", [15]), (90, "10.0.1.2", []), (115, "10.0.1.3", [])],
    ids=["after the stop", "before the stop", "another address"],
)
def test_only_an_attempt_to_reach_a_stopped_task_counts(
    expires_in: int, address: str, stale_seconds: list[int]
) -> None:
    now = time.time()
    backend: Any = SimpleNamespace(
        service=SimpleNamespace(name="backend"),
        lifetimes=[TaskLifetime(1, now - 60, now - 20, task="old")],
        stops={"old": TaskFacts(addresses=frozenset({"10.0.1.2"}))},
    )
    running = {"DesiredState": "running", "Status": {"State": "running", "ContainerStatus": {"PID": 7}}}
    node = SimpleNamespace(run_command=lambda command: ATTEMPT.format(expires_in, address))
    swarm: Any = SimpleNamespace(network="net", node_of=lambda task: node)

    found = list(stale_addresses("web", read_outgoing(swarm, [running], Unobserved()), backend))

    assert [round(stale.until - stale.since) for stale in found] == stale_seconds
    assert all((stale.caller, stale.callee) == ("web", "backend") for stale in found)
