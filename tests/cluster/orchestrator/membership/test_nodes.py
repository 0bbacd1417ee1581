"""Nodes change their role, leave and rejoin while a service is under load."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import rows, succeed

pytestmark = pytest.mark.cluster


def manager_status(node: Node, name: str) -> str:
    """The named node's manager status in `docker node ls`."""
    return str(next(row["ManagerStatus"] for row in rows(node, "node", "ls") if row["Hostname"] == name))


def wait_status(manager: Node, name: str, expected: tuple[str, ...]) -> None:
    """Wait until the named node's manager status is one of the expected ones."""

    def attempt() -> Done[None] | NotYet:
        status = manager_status(manager, name)
        return Done(None) if status in expected else NotYet(f"{name} is {status or 'a worker'!r}")

    wait_until(attempt, what=f"{name} to be one of {expected}", timeout=30)


def test_roles_change_and_nothing_is_lost(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3)
    first = swarm.leader
    others = [node for node in swarm.nodes if node is not first]
    other = others[0]
    started = {task["ID"] for task in web.tasks()}

    with load(web, expect_change=False) as run:
        succeed(first, "node", "promote", *(node.name for node in swarm.nodes))
        for node in others:
            wait_status(first, node.name, ("Reachable",))
        # The leader transfers leadership before it is demoted.
        succeed(other, "node", "demote", first.name)
        wait_status(other, first.name, ("",))
        succeed(other, "node", "promote", first.name)
        wait_status(other, first.name, ("Reachable",))

    assert run.lost == 0, run.explain()
    assert {task["ID"] for task in web.tasks()} == started


def test_a_node_leaves_and_rejoins(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3)
    leader = swarm.leader
    # Requests enter through the first node, so that node must stay.
    node = next(node for node in reversed(swarm.nodes) if node is not leader and node is not swarm.nodes[0])
    role = "manager" if manager_status(leader, node.name) else "worker"
    before = next(row["ID"] for row in rows(leader, "node", "ls") if row["Hostname"] == node.name)

    with load(web, requests=None, expect_change=False) as run:
        assert succeed(node, "swarm", "leave", "--force") == "Node left the swarm."
        assert next(row["Status"] for row in rows(leader, "node", "ls") if row["ID"] == before) == "Down"

    assert run.lost == 0, run.explain()
    assert succeed(node, "ps", "-aq") == ""
    succeed(leader, "node", "rm", before)
    token = succeed(leader, "swarm", "join-token", "-q", role).strip()
    succeed(node, "swarm", "join", "--token", token, f"{leader.address}:2377")
    swarm.wait_ready()
    after = next(row["ID"] for row in rows(leader, "node", "ls") if row["Hostname"] == node.name)
    assert after != before


def test_the_last_manager_may_not_be_demoted(swarm: Cluster) -> None:
    leader = swarm.leader
    managers = [row["Hostname"] for row in rows(leader, "node", "ls") if row["ManagerStatus"]]
    for name in managers:
        if name != leader.name:
            succeed(leader, "node", "demote", name)
            wait_status(leader, name, ("",))
    status, output = leader.container.exec_run(["docker", "node", "demote", leader.name])
    assert status == 1
    assert b"attempting to demote the last manager of the swarm" in output
    for name in managers:
        succeed(leader, "node", "promote", name)
        wait_status(leader, name, ("Leader", "Reachable"))
