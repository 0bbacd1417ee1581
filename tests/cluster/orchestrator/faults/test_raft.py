"""Raft on real nodes: errors, durability and recovery when managers are killed, paused or lose their log."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import succeed
from tests.cluster.orchestrator.membership.test_nodes import manager_status, wait_status

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.usefixtures("three_own_managers"),
]

NO_LEADER = (
    "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are "
    "online. Make sure more than half of the managers are online."
)
LOST_LEADER = "rpc error: code = Unknown desc = raft: failed to process the request: node lost leader status"
RESPONSE_SECONDS_MAX = 5.0
LEADERLESS_SECONDS = 3.0
"""Longer than a leader keeps its role without a quorum, and than a request waits for an election."""
JOURNAL = "/var/lib/swarm/raft/journal"


def expect_failure(node: Node, *arguments: str) -> tuple[str, float]:
    """Run a command that must fail; return its output and its duration in seconds."""
    began = time.monotonic()
    status, output = node.container.exec_run(["docker", *arguments])
    assert status != 0, output
    return output.decode(errors="replace").strip(), time.monotonic() - began


def containers(node: Node) -> set[str]:
    return set(succeed(node, "ps", "-q").split())


def managers_of(swarm: Cluster) -> tuple[Node, list[Node]]:
    """The leader and the other managers."""
    leader = swarm.leader
    return leader, [node for node in swarm.nodes[: swarm.managers] if node is not leader]


def test_without_a_quorum_commands_fail_fast_and_tasks_keep_running(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    deploy(replicas=3)
    leader, others = managers_of(swarm)
    survivor = others[0]
    running = containers(survivor)
    with swarm.kill(leader), swarm.kill(others[1]):
        time.sleep(LEADERLESS_SECONDS)
        for command in (("node", "ls"), ("service", "ls"), ("config", "create", "late", "/etc/hostname")):
            message, seconds = expect_failure(survivor, *command)
            assert message.endswith(NO_LEADER), message
            assert seconds < RESPONSE_SECONDS_MAX
        assert f"Error: {NO_LEADER}" in succeed(survivor, "info")
        assert containers(survivor) == running
    succeed(survivor, "config", "create", "afterwards", "/etc/hostname")
    succeed(survivor, "config", "rm", "afterwards")


def test_leader_without_a_quorum_fails_requests_quickly(swarm: Cluster) -> None:
    leader, others = managers_of(swarm)
    commands = [("node", "ls"), ("config", "create", "cut-off", "/etc/hostname")] * 3
    with swarm.pause(others[0]), swarm.pause(others[1]):
        for command in commands:
            message, seconds = expect_failure(leader, *command)
            assert message.endswith((NO_LEADER, LOST_LEADER)), message
            assert seconds < RESPONSE_SECONDS_MAX, command
        assert expect_failure(leader, "node", "ls")[0].endswith(NO_LEADER)


def test_followers_keep_serving_when_the_leader_is_paused(swarm: Cluster) -> None:
    leader, others = managers_of(swarm)
    pause = swarm.pause(leader)
    for node in others:
        began = time.monotonic()
        succeed(node, "node", "ls")
        assert time.monotonic() - began < RESPONSE_SECONDS_MAX
    succeed(others[0], "config", "create", "meanwhile", "/etc/hostname")
    pause.end()
    # The deposed leader does not serve stale reads.
    assert "meanwhile" in succeed(leader, "config", "ls")
    succeed(leader, "config", "rm", "meanwhile")


def test_acknowledged_write_is_visible_on_every_manager(swarm: Cluster) -> None:
    managers = swarm.nodes[: swarm.managers]
    for number in range(20):
        writer, *readers = (*managers[number % 3 :], *managers[: number % 3])
        writer.client.api.create_config(f"seen-{number}", b"x")
        for reader in readers:
            names = [config["Spec"]["Name"] for config in reader.client.api.configs()]
            assert f"seen-{number}" in names
            reader.client.api.inspect_config(f"seen-{number}")
        readers[0].client.api.remove_config(f"seen-{number}")


def test_torn_log_is_reported_and_demotion_repairs_the_node(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=3)
    _, (node, other) = managers_of(swarm)
    node.run_command(["sh", "-c", f"cp {JOURNAL} /tmp/journal && truncate -s 4200 /tmp/journal"])
    running = containers(node)
    node.run_command(["mv", "/tmp/journal", JOURNAL])
    node.run_command(["pkill", "--signal", "KILL", "--parent", "1", "--full", "orchestrator"])

    def is_reported() -> Done[None] | NotYet:
        _, output = node.container.exec_run(["docker", "info"])
        text = output.decode(errors="replace")
        reported = "Swarm: error" in text and f"the journal {JOURNAL} is damaged" in text
        return Done(None) if reported else NotYet(text[-300:])

    wait_until(is_reported, what="the damage to be reported", timeout=30.0)
    assert running <= containers(node)
    succeed(other, "node", "demote", node.name)
    wait_status(other, node.name, ("",))
    succeed(other, "node", "promote", node.name)
    wait_status(other, node.name, ("Reachable",))
    assert "Swarm: active" in succeed(node, "info")
    web.wait_converged()


def test_force_new_cluster_recovers_from_a_single_manager(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    """This test runs last, because it dismantles the cluster and rebuilds it.

    The surviving manager has missed the latest changes, which the worker has seen.
    """
    web = deploy(replicas=3)
    succeed(swarm.nodes[0], "network", "create", "-d", "overlay", "kept-net")
    succeed(swarm.nodes[0], "secret", "create", "kept-secret", "/etc/hostname")
    leader, others = managers_of(swarm)
    survivor, lost = others[0], [leader, others[1]]
    nodes = {row.split()[0] for row in succeed(survivor, "node", "ls", "-q").splitlines()}
    with swarm.partition(survivor, lost):
        web.scale(5)
        kills = [swarm.kill(node) for node in lost]
    time.sleep(LEADERLESS_SECONDS)
    succeed(survivor, "swarm", "init", "--force-new-cluster", "--advertise-addr", survivor.address)
    assert manager_status(survivor, survivor.name) == "Leader"
    assert [manager_status(survivor, node.name) for node in lost] == ["", ""]
    assert {row.split()[0] for row in succeed(survivor, "node", "ls", "-q").splitlines()} == nodes
    assert "kept-net" in succeed(survivor, "network", "ls")
    assert "kept-secret" in succeed(survivor, "secret", "ls")
    assert web.name in succeed(survivor, "service", "ls")
    for kill in kills:
        kill.end()

    # The lost managers return as workers, and can be promoted again.
    for node in lost:
        _wait_worker(node)
        succeed(survivor, "node", "promote", node.name)
        wait_status(survivor, node.name, ("Reachable",))
    swarm.wait_ready()
    # Each replaced task waits for every node to acknowledge the network revision.
    web.scale(4)
    web.update(force=True)
    succeed(survivor, "network", "rm", "kept-net")
    succeed(survivor, "secret", "rm", "kept-secret")


def _wait_worker(node: Node) -> None:
    def attempt() -> Done[None] | NotYet:
        _, output = node.container.exec_run(["docker", "info"])
        text = output.decode(errors="replace")
        return Done(None) if "Is Manager: false" in text and "Swarm: active" in text else NotYet(text[-300:])

    wait_until(attempt, what=f"{node.name} to be a worker", timeout=60.0)
