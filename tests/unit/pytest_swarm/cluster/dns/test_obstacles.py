"""A DNS watch does not wait for a watcher that will never run."""

from __future__ import annotations

from typing import Any

from pytest_swarm.cluster.dns.obstacles import watcher_obstacle
from tests.unit.pytest_swarm.cluster.services.test_task_failures import service, task

NO_PYTHON = 'exec: "python3": executable file not found in $PATH'


def node(name: str, availability: str = "active") -> dict[str, Any]:
    return {"ID": name, "Spec": {"Availability": availability}, "Description": {"Hostname": name}}


def test_an_image_without_python_is_named_after_the_second_attempt() -> None:
    attempts = [task(1, error=NO_PYTHON), task(7, error=NO_PYTHON)]

    assert watcher_obstacle(service(), attempts[:1], [node("n1")]) == ""
    assert "fail in web:2: its tasks cannot start" in watcher_obstacle(service(), attempts, [node("n1")])


def test_a_drained_node_gets_no_watcher() -> None:
    running = [task(1, "running")]

    assert watcher_obstacle(service(), running, [node("n1", "pause"), node("n2")]) == ""
    assert watcher_obstacle(service(), running, [node("n1"), node("n2", "drain")]).startswith("n2 runs no watcher")
