"""Nodes that are temporarily absent: how the cluster continues without them, and how they rejoin."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import rows, succeed
from tests.cluster.orchestrator.faults.tasks import (
    containers,
    others,
    report,
    running,
    spread_over_all_nodes,
    wait_running,
)
from tests.cluster.orchestrator.membership.test_nodes import wait_status

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.usefixtures("three_own_managers"),
]

DOWN_SECONDS = 60.0
FAULT_LIMIT_SECONDS = 150.0
"""Long enough for the node to be marked down and its tasks to be replaced."""
RESPONSE_SECONDS = 5.0


@pytest.fixture
def quick_heartbeat(swarm: Cluster) -> Iterator[float]:
    """Set the agents' heartbeat period to one second."""
    succeed(swarm.leader, "swarm", "update", "--dispatcher-heartbeat", "1s")
    yield 1.0
    succeed(swarm.leader, "swarm", "update", "--dispatcher-heartbeat", "5s")


def seconds_until_down(manager: Node, name: str) -> float:
    """The time until the managers mark the node as down."""
    began = time.monotonic()

    def attempt() -> Done[float] | NotYet:
        status = next(row["Status"] for row in rows(manager, "node", "ls") if row["Hostname"] == name)
        return Done(time.monotonic() - began) if status == "Down" else NotYet(f"{name} is {status}")

    return wait_until(attempt, what=f"{name} to be down", timeout=DOWN_SECONDS)


def own_containers(node: Node, web: Service) -> list[str]:
    """The service's running containers, listed from inside the node because it may be isolated."""
    filters = ("--filter", f"label={SERVICE_LABEL}={web.id}")
    return succeed(node, "ps", "--quiet", *filters).split()


def test_a_returning_worker_stops_its_replaced_tasks(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web, worker, before = spread_over_all_nodes(swarm, deploy)
    survivors = others(swarm, worker)

    with load(web, requests=None, targets=survivors, connect_timeout=2.0) as run:
        with swarm.isolate(worker, limit=FAULT_LIMIT_SECONDS):
            wait_running(web, 4, on=survivors)
            assert len(own_containers(worker, web)) == len(before), "an isolated node must keep running its tasks"
        web.wait_converged()

    report("worker isolated until its tasks were replaced", run)
    assert run.duplicates == 0, run.explain()
    assert not set(before) & set(running(web, on=others(swarm)))

    def no_duplicates() -> Done[None] | NotYet:
        found = containers(swarm, web)
        return Done(None) if len(found) == 4 else NotYet(f"{len(found)} containers")

    wait_until(no_duplicates, what="four containers for four tasks", timeout=DOWN_SECONDS)


def test_a_shorter_heartbeat_period_detects_a_dead_worker_sooner(
    swarm: Cluster, deploy: Callable[..., Service], quick_heartbeat: float
) -> None:
    worker, leader = swarm.nodes[-1], swarm.leader
    # A worker that runs a task assigned after the change has received the new period, and has sent a heartbeat with it.
    deploy(replicas=1, constraints=[f"node.hostname=={worker.name}"])
    with swarm.kill(worker):
        seconds = seconds_until_down(leader, worker.name)
    print(f"down after {seconds:.1f} s with a heartbeat of {quick_heartbeat:.0f} s")  # noqa: T201
    assert seconds < 6.0


def test_a_leader_with_a_full_disk_refuses_writes_steps_down_and_recovers(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    web = deploy(replicas=3)
    leader = swarm.leader
    if leader.container.exec_run(["mountpoint", "-q", swarm.engine.state_directory])[0] != 0:
        pytest.skip("this machine has no loop devices")
    before = containers(swarm, web)
    acknowledged: list[str] = []
    refusals: list[str] = []

    def create(node: Node, number: int) -> None:
        began = time.monotonic()
        # Twenty configs of this size exceed the space that the journal preallocates.
        script = 'head -c 100000 /dev/zero | docker config create "$1" -'
        status, output = node.container.exec_run(["bash", "-c", script, "bash", f"full-{number}"])
        assert time.monotonic() - began < RESPONSE_SECONDS
        if status == 0:
            acknowledged.append(f"full-{number}")
        else:
            refusals.append(output.decode())

    with swarm.fill_disk(leader):
        for number in range(20):
            create(swarm.nodes[number % 3], number)
        assert containers(swarm, web) == before
        assert refusals, "the journal accepted every write on a full disk"
        assert all("no space left on device" in message or "does not have a leader" in message for message in refusals)
        assert swarm.leader is not leader, "the leader did not step down, although other managers have disk space"

    create(swarm.nodes[1], 20)
    assert acknowledged[-1] == "full-20", refusals[-1]
    for node in swarm.nodes[:3]:
        names = succeed(node, "config", "ls", "--format", "{{.Name}}").split()
        assert sorted(name for name in names if name in acknowledged) == sorted(acknowledged), (
            f"acknowledged writes are missing on {node.name}"
        )
    succeed(leader, "config", "rm", *acknowledged)
    web.wait_converged()


def test_demotion_immediately_after_promotion(swarm: Cluster) -> None:
    worker, leader = swarm.nodes[-1], swarm.leader
    succeed(leader, "node", "promote", worker.name)
    succeed(leader, "node", "demote", worker.name)
    wait_status(leader, worker.name, ("",))

    def is_worker() -> Done[None] | NotYet:
        text = succeed(worker, "info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}").strip()
        return Done(None) if text == "active false" else NotYet(text)

    wait_until(is_worker, what=f"{worker.name} to be a worker", timeout=30.0)


def test_a_manager_that_was_removed_while_down_cannot_resume_its_role(swarm: Cluster) -> None:
    """Its stored state says that it is a manager, and its certificate is valid for weeks."""
    leader = swarm.leader
    gone = next(node for node in swarm.nodes[:3] if node is not leader)
    node_id = gone.client.info()["Swarm"]["NodeID"]
    kill = swarm.kill(gone)
    seconds_until_down(leader, gone.name)
    succeed(leader, "node", "demote", gone.name)
    succeed(leader, "node", "rm", "--force", node_id)
    kill.end()

    def refuses_commands() -> Done[None] | NotYet:
        status, output = gone.container.exec_run(["docker", "node", "ls"])
        return Done(None) if status != 0 else NotYet(output.decode())

    wait_until(refuses_commands, what="the removed manager to refuse manager commands", timeout=30.0)
    assert succeed(leader, "node", "ls", "--filter", f"id={node_id}", "--quiet") == ""
    assert swarm.leader is leader, "the removed manager deposed the leader"

    succeed(gone, "swarm", "leave", "--force")
    token = succeed(leader, "swarm", "join-token", "-q", "manager").strip()
    succeed(gone, "swarm", "join", "--token", token, f"{leader.address}:2377")
    wait_status(leader, gone.name, ("Reachable",))
    swarm.wait_ready()
