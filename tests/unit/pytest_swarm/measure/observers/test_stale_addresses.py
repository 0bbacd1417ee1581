"""A caller's unanswered connection attempts show that it kept the address of a stopped task."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.measure.observers.stale_addresses import find_stale_addresses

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
    old = {"ID": "old", "NetworksAttachments": [{"Addresses": ["10.0.1.2/24"]}]}
    history = [
        Transition(now - ago, "old", 1, "n1", state, state) for ago, state in ((60, "running"), (20, "shutdown"))
    ]
    backend = SimpleNamespace(name="backend", transitions=history, tasks=lambda: [old])
    running = {"DesiredState": "running", "Status": {"State": "running", "ContainerStatus": {"PID": 7}}}
    web: Any = SimpleNamespace(name="web", transitions=(), tasks=lambda: [running])
    node = SimpleNamespace(read_command=lambda command: ATTEMPT.format(expires_in, address))
    swarm: Any = SimpleNamespace(network="net", services=[web, backend], node_of=lambda task: node)

    found = find_stale_addresses(swarm, [web], now - 30)

    assert [round(stale.until - stale.since) for stale in found] == stale_seconds
    assert all((stale.caller, stale.callee) == ("web", "backend") for stale in found)
