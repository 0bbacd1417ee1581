"""A task that listens on the wrong port ends a wait, and one that opens its ports in turn does not."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pytest_swarm.cluster.services.wrong_ports import HeldTask, has_wrong_port, is_held_in_vain, target_ports

FIRST = HeldTask(targets={8080}, ports={3000}, seconds=15, age_at_deadline=40, exposed=set(), old_ports=set())
REPLACING = replace(FIRST, old_ports={8080}, age_at_deadline=200)


@pytest.mark.parametrize("task", [FIRST, REPLACING])
def test_a_wrong_port_ends_a_wait_that_could_only_fail(task: HeldTask) -> None:
    assert has_wrong_port(task)
    assert is_held_in_vain({}, task)


@pytest.mark.parametrize(
    "task",
    [
        pytest.param(replace(FIRST, seconds=14), id="it has just opened the other port"),
        pytest.param(replace(FIRST, exposed={8080}), id="its image declares the target"),
        pytest.param(replace(REPLACING, old_ports={8080, 3000}), id="the old task has both ports"),
    ],
)
def test_the_target_may_still_open(task: HeldTask) -> None:
    assert not has_wrong_port(task)


@pytest.mark.parametrize(
    ("spec", "task"),
    [
        pytest.param({}, replace(FIRST, age_at_deadline=120), id="swarmd lets a first task run in time"),
        pytest.param({}, replace(REPLACING, old_ports={9090}), id="the old task did not serve the port either"),
        pytest.param({"Labels": {"swarm.readiness-timeout": "20s"}}, FIRST, id="the service has its own timeout"),
        pytest.param({"UpdateConfig": {"FailureAction": "rollback"}}, REPLACING, id="the swarm will roll back"),
    ],
)
def test_the_swarm_decides_if_it_has_another_outcome(spec: dict[str, Any], task: HeldTask) -> None:
    assert not is_held_in_vain(spec, task)


def test_only_tcp_ports_are_targets() -> None:
    ports = [{"TargetPort": 80, "PublishedPort": 8080}, {"TargetPort": 53, "PublishedPort": 53, "Protocol": "udp"}]

    assert target_ports({"EndpointSpec": {"Ports": ports}}) == {80: 8080}
