"""A healed fault is gone, and a reset gives the next test a sound cluster."""

from __future__ import annotations

import time

import pytest

from pytest_swarm import Cluster
from pytest_swarm.cluster.faults.inside_node import fill_disk, leftover_faults, set_clock
from pytest_swarm.cluster.faults.network_rules import Cut, rule_set
from pytest_swarm.cluster.faults.roles import roles_in
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

pytestmark = pytest.mark.cluster

COMMAND = "/docker-swarm-test"


@pytest.fixture
def three_managers(swarm: Cluster) -> None:
    if swarm.managers < 3:
        pytest.skip("needs three managers")


def test_a_reset_undoes_what_healing_has_missed(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    directory = swarm.engine.state_directory
    swarm.drop(1, node).end()
    node.run_command(["nft", rule_set(node.name, [Cut(("n1",), (node.name,))], {"n1": swarm.nodes[0].address})])
    fill_disk(node, directory)
    set_clock(node, 5)
    assert leftover_faults(node, directory) == ["network rules", "a full disk", "a skewed clock"]

    swarm.reset()

    assert leftover_faults(node, directory) == []


@pytest.mark.usefixtures("three_managers")
def test_the_plugin_goes_on_after_a_demotion_and_the_reset_reverts_it(swarm: Cluster) -> None:
    roles = roles_in(swarm.api.nodes())
    backend = swarm.create_network("backend")
    first = swarm.node("n2").client.nodes.get("n1")
    first.update(first.attrs["Spec"] | {"Role": "worker"})

    def is_worker() -> Done[None] | NotYet:
        return NotYet("it is a manager") if swarm.client("n1").info()["Swarm"]["ControlAvailable"] else Done(None)

    wait_until(is_worker, what="n1 to be a worker", timeout=60)
    # A worker lists networks without an error, and a secret needs the Docker CLI of a manager.
    assert backend in [network["Name"] for network in swarm.api.networks()]
    swarm.deploy("docker-swarm-test:1", command=COMMAND, replicas=1, networks=backend, secrets={"key": "text"})
    swarm.drop(1, "n1").heal()

    swarm.reset()

    assert roles_in(swarm.client("n1").api.nodes()) == roles


@pytest.mark.usefixtures("three_managers")
def test_a_former_leader_returns_soon_after_a_long_isolation(swarm: Cluster) -> None:
    """TCP retransmits 106 s and 211 s after the first loss. Docker's elections then take about 30 s."""
    if not swarm.engine.keeps_stalled_connections:
        pytest.skip("only Docker's managers wait for a retransmission")
    fault = swarm.isolate(swarm.leader, limit=180)
    time.sleep(112)
    began = time.monotonic()

    fault.heal()

    assert time.monotonic() - began < 90
