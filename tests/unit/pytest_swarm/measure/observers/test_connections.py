"""The tasks of a service with host ports are identified without inspecting their containers."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.measure.observers.connections import ConnectionFollower
from tests.unit.pytest_swarm.books import record


def task(number: int) -> dict[str, Any]:
    return {
        "ID": f"id{number}",
        "Slot": number,
        "NodeID": f"node{number}",
        "DesiredState": "running",
        "Status": {"State": "running"},
        "Spec": {"ContainerSpec": {"Image": f"shop:{number}@sha256:0af"}},
    }


@pytest.mark.parametrize(("second", "led_to"), [("198.18.0.3", ("web.1.id1", "n1", "shop:1")), ("198.18.0.2", None)])
def test_a_port_on_a_node_leads_to_its_task_unless_nodes_share_the_address(
    monkeypatch: pytest.MonkeyPatch, second: str, led_to: tuple[str, str, str] | None
) -> None:
    cluster: Any = SimpleNamespace(
        network=None,
        node_ids=lambda: {"n1": "node1", "n2": "node2"},
        nodes=[SimpleNamespace(name="n1", address="198.18.0.2"), SimpleNamespace(name="n2", address=second)],
    )
    service: Any = SimpleNamespace(
        name="web",
        tasks=lambda: [task(1), task(2)],
        deployment=SimpleNamespace(publish_mode="host"),
        observer=SimpleNamespace(listen=contextlib.nullcontext),
    )
    monkeypatch.setattr("pytest_swarm.runtime.clock.now", lambda: 5.0)
    follower = ConnectionFollower(cluster, service, 8080)
    follower.start()
    follower.stop()

    found = follower.tasks_of([record(1, at=5.0)])

    assert [(each.task, each.node, each.image) for each in found.values()] == ([led_to] if led_to else [])
