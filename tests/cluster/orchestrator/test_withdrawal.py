"""Withdrawal in isolation: no task is stopped until every node acknowledges that it no longer routes to it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from tests.cluster.command_line import begin_update
from tests.cluster.conftest import NEXT_IMAGE, QUICK
from tests.cluster.losses import assert_nothing_lost
from tests.cluster.orchestrator.faults import probes

pytestmark = pytest.mark.cluster

# Withdrawing and draining such a task takes 0.3 s when every node is responsive.
HELD_BACK_SECONDS = 3.0
# Longer than the heartbeat timeout. The node's machine still responds, so the managers wait half a minute for it.
# It also exceeds the 20 s for an acknowledgement, which must start anew when the daemon returns.
PAUSE_SECONDS = 25.0


@pytest.fixture(autouse=True)
def _requires_swarmd(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no acknowledged withdrawal")


@contextmanager
def paused_daemon(node: Node) -> Iterator[None]:
    """Pause the node's `swarmd`. The kernel keeps forwarding with the existing rules."""
    swarmd = probes.process(node, "-f", "^python3 -m orchestrator$")
    node.run_command(["kill", "-STOP", swarmd])
    try:
        yield
    finally:
        node.run_command(["kill", "-CONT", swarmd])


def deploy_elsewhere(swarm: Cluster, deploy: Callable[..., Service], **arguments: object) -> tuple[Service, Node]:
    """Deploy the service on the managers. Return it and the worker, which only forwards to them."""
    node = swarm.nodes[-1]
    web = deploy(replicas=3, constraints=["node.role==manager"], env=QUICK, **arguments)
    return web, node


def wait_for_any_task(web: Service, condition: Callable[[dict[str, Any]], bool], *, what: str, timeout: float) -> None:
    def attempt() -> Done[None] | NotYet:
        return Done(None) if any(map(condition, web.tasks())) else NotYet("no task matches")

    wait_until(attempt, what=what, timeout=timeout)


def should_stop(task: dict[str, Any]) -> bool:
    return bool(task["DesiredState"] == "shutdown")


def has_stopped(task: dict[str, Any]) -> bool:
    return bool(task["Status"]["State"] == "shutdown")


def test_a_task_keeps_running_until_the_last_node_has_acknowledged(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy)

    with load(web, users=1, requests=None, targets=(node.name,)) as run:
        with paused_daemon(node):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
            wait_for_any_task(web, should_stop, what="the first task to be replaced", timeout=30.0)
            with pytest.raises(DeadlineExceeded):
                wait_for_any_task(web, has_stopped, what="it to stop", timeout=HELD_BACK_SECONDS)
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


def test_a_daemon_that_is_paused_for_almost_half_a_minute_loses_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy)

    with load(web, users=2, requests=None, targets=(node.name,)) as run:
        with paused_daemon(node):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
            time.sleep(PAUSE_SECONDS)
            assert not any(map(is_down, swarm.api.nodes()))
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


def is_down(node: dict[str, Any]) -> bool:
    return bool(node["Status"]["State"] == "down")


@pytest.mark.loss_budget(lost="any")
def test_without_withdrawal_the_node_routes_to_stopped_tasks(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, node = deploy_elsewhere(swarm, deploy, labels={"swarm.withdraw": "off"})

    with load(web, users=1, requests=None, targets=(node.name,)) as run, paused_daemon(node):
        begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
        web.wait_converged(NEXT_IMAGE)

    # A request that the node forwards just before a task's stop signal may be lost too, although the task received it.
    assert any(not loss.received for loss in run.ledger.losses), run.explain()
