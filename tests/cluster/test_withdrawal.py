"""Withdrawal by itself: no task is told to stop before every node has acknowledged that it sends nothing there."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from tests.cluster.command_line import begin_update
from tests.cluster.conftest import NEXT_IMAGE, QUICK
from tests.cluster.faults import probes
from tests.cluster.losses import assert_nothing_lost

pytestmark = pytest.mark.cluster

# Withdrawal and drain of such a task take 0.3 s when every node hears of them.
HELD_BACK_SECONDS = 3.0
# Longer than managers wait for a heartbeat. The node's machine answers, and is believed for half a minute.
AWAY_SECONDS = 25.0


@pytest.fixture(autouse=True)
def _has_swarmd(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("the acknowledged withdrawal is ours: Docker's swarm mode has no such step")


@contextmanager
def hearing_nothing(node: Node) -> Iterator[None]:
    """Halt the node's `swarmd`: what the node forwards goes on as it was."""
    swarmd = probes.process(node, "-f", "^python3 -m orchestrator$")
    node.run_command(["kill", "-STOP", swarmd])
    try:
        yield
    finally:
        node.run_command(["kill", "-CONT", swarmd])


def deploy_elsewhere(swarm: Cluster, deploy: Callable[..., Service], **arguments: object) -> tuple[Service, Node]:
    """The service on the managers, and the worker that only forwards to them."""
    node = swarm.nodes[-1]
    web = deploy(replicas=3, constraints=["node.role==manager"], env=QUICK, **arguments)
    return web, node


def wait_until_one(web: Service, is_so: Callable[[dict[str, Any]], bool], *, what: str, timeout: float) -> None:
    def one_is() -> Done[None] | NotYet:
        return Done(None) if any(map(is_so, web.tasks())) else NotYet("none is")

    wait_until(one_is, what=what, timeout=timeout)


def is_to_stop(task: dict[str, Any]) -> bool:
    return bool(task["DesiredState"] == "shutdown")


def has_stopped(task: dict[str, Any]) -> bool:
    return bool(task["Status"]["State"] == "shutdown")


def test_a_task_runs_on_until_the_last_node_has_acknowledged(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy)

    with load(web, users=1, requests=None, targets=(node.name,)) as run:
        with hearing_nothing(node):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
            wait_until_one(web, is_to_stop, what="the first task to be replaced", timeout=30.0)
            with pytest.raises(DeadlineExceeded):
                wait_until_one(web, has_stopped, what="it to stop", timeout=HELD_BACK_SECONDS)
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


def test_a_daemon_that_is_away_for_almost_half_a_minute_costs_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy)

    with load(web, users=2, requests=None, targets=(node.name,)) as run:
        with hearing_nothing(node):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
            time.sleep(AWAY_SECONDS)
            assert not any(map(is_down, swarm.api.nodes()))
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


def is_down(node: dict[str, Any]) -> bool:
    return bool(node["Status"]["State"] == "down")


def test_without_it_the_node_sends_to_tasks_that_are_gone(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy, labels={"swarm.withdraw": "off"})

    with load(web, users=1, requests=None, targets=(node.name,)) as run, hearing_nothing(node):
        begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
        web.wait_converged(NEXT_IMAGE)

    assert run.lost > 0, run.explain()
    assert not any(loss.received for loss in run.ledger.losses), run.explain()
