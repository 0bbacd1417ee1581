"""Task placement and jobs, through the stock CLI."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import rows, succeed

pytestmark = pytest.mark.cluster

IMAGE = "docker-swarm-test:1"
SERVICE = ("--no-resolve-image", "--quiet")


@pytest.fixture
def leader(swarm: Cluster) -> Iterator[Node]:
    """The leader; the test's services and labels are removed afterwards."""
    node = swarm.leader
    yield node
    for row in rows(node, "service", "ls"):
        succeed(node, "service", "rm", row["ID"])
    for each in swarm.nodes:
        succeed(node, "node", "update", "--availability", "active", "--label-add", "zone=", each.name)


def placement(node: Node, service: str) -> Counter[str]:
    """The number of running tasks by node."""
    tasks = rows(node, "service", "ps", service, "-f", "desired-state=running")
    return Counter(task["Node"] for task in tasks if task["CurrentState"].startswith("Running"))


def wait_for_placement(node: Node, service: str, expected: dict[str, int]) -> None:
    """Wait until the service's running tasks have this placement."""

    def attempt() -> Done[None] | NotYet:
        found = placement(node, service)
        return Done(None) if found == expected else NotYet(f"running on {dict(found)}")

    wait_until(attempt, what=f"{service} to run on {expected}", timeout=60)


def test_tasks_follow_labels_and_availability(swarm: Cluster, leader: Node) -> None:
    first, second = (node.name for node in swarm.nodes[-2:])
    succeed(leader, "node", "update", "--label-add", "zone=east", first)
    succeed(leader, "node", "update", "--label-add", "zone=west", second)
    where = ("--constraint", "node.labels.zone==east", "--replicas", "2")
    succeed(leader, "service", "create", *SERVICE, "--name", "east", *where, IMAGE, "/docker-swarm-test")
    wait_for_placement(leader, "east", {first: 2})
    succeed(leader, "node", "update", "--label-add", "zone=east", second)
    succeed(leader, "node", "update", "--label-add", "zone=west", first)
    wait_for_placement(leader, "east", {second: 2})


def test_preferences_limits_and_global(swarm: Cluster, leader: Node) -> None:
    names = [node.name for node in swarm.nodes]
    limited = ("--replicas", str(len(names)), "--replicas-max-per-node", "1")
    succeed(leader, "service", "create", *SERVICE, "--name", "one", *limited, IMAGE, "/docker-swarm-test")
    wait_for_placement(leader, "one", dict.fromkeys(names, 1))
    succeed(leader, "service", "create", *SERVICE, "--name", "all", "--mode", "global", IMAGE, "/docker-swarm-test")
    wait_for_placement(leader, "all", dict.fromkeys(names, 1))
    succeed(leader, "node", "update", "--availability", "drain", names[-1])
    wait_for_placement(leader, "all", dict.fromkeys(names[:-1], 1))
    succeed(leader, "node", "update", "--availability", "active", names[-1])
    wait_for_placement(leader, "all", dict.fromkeys(names, 1))


def test_jobs_run_to_completion_and_again(swarm: Cluster, leader: Node) -> None:
    job = ("--mode", "replicated-job", "--replicas", "3", "--max-concurrent", "2", "--restart-condition", "on-failure")
    # Without --detach the CLI returns when the job is complete.
    succeed(leader, "service", "create", *SERVICE, "--name", "job", *job, IMAGE, "/bin/sleep", "0.2")
    everywhere = ("--mode", "global-job", "--restart-condition", "on-failure")
    succeed(leader, "service", "create", *SERVICE, "--name", "each", *everywhere, IMAGE, "/bin/sleep", "0.2")
    nodes = len(swarm.nodes)
    shown = {row["Name"]: row["Replicas"] for row in rows(leader, "service", "ls")}
    assert shown == {"job": "0/2 (3/3 completed)", "each": f"0/0 ({nodes}/{nodes} completed)"}
    succeed(leader, "service", "update", "--force", *SERVICE, "job")
    tasks = rows(leader, "service", "ps", "job")
    assert Counter(task["CurrentState"].split()[0] for task in tasks) == {"Complete": 6}
