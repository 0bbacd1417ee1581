"""The recovery check passes a swarm that has recovered, and finds what is wrong on one of its nodes."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Load, Steps
from pytest_swarm.checks.faults.recovery import check_recovery
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK

pytestmark = pytest.mark.cluster

ENV = {**QUICK, "GRACEFUL": "1"}
HEALTHCHECK = {"test": ["CMD", *COMMAND, "--check"], "interval": 2, "retries": 30}


@pytest.fixture
def web(swarm: Cluster):
    network = swarm.create_network("backend")
    settings = {"command": COMMAND, "env": ENV, "healthcheck": HEALTHCHECK, "networks": network}
    return swarm.deploy(f"{IMAGE}:1", name="web", mode="global", **settings)


def test_a_global_service_recovers_from_a_killed_node(swarm: Cluster, web) -> None:
    earlier = len(swarm.operations)
    swarm.kill("n4")

    audit = check_recovery(swarm, earlier)

    assert (audit.discrepancies, audit.not_checked) == ((), ())
    assert web.nodes() == ["n1", "n2", "n3", "n4"]


def test_what_is_wrong_on_one_node_is_found(swarm: Cluster, web) -> None:
    earlier = len(swarm.operations)
    swarm.pause("n4").heal()
    node = swarm.node("n4")
    (container,) = node.client.containers.list(filters={"label": f"com.docker.swarm.service.id={web.id}"})
    in_task = ["nsenter", f"--net=/proc/{container.attrs['State']['Pid']}/ns/net"]
    drop = "table inet broken {{ chain faults {{ type filter hook {} priority -400; {} drop; }}; }}"
    node.run_command([*in_task, "nft", drop.format("output", "udp dport 53")])
    swarm.node("n2").run_command(
        ["nft", drop.format("prerouting", f"ip daddr {swarm.node('n2').address} tcp dport 8080")]
    )
    try:
        audit = check_recovery(swarm, earlier, timeout=0)
    finally:
        swarm.node("n2").run_command(["nft", "delete table inet broken"])
        node.run_command([*in_task, "nft", "delete table inet broken"])

    found = [(each.aspect, each.message.partition(" web.")[0]) for each in audit.discrepancies]
    assert found == [("dns", "on n4, tasks.web lacks"), ("ports", "port 8080 of n2 sends no connection to")]


@pytest.mark.loss_budget(unexpected_losses=0, unrecovered=0)
def test_the_losses_of_a_killed_node_are_expected(swarm: Cluster, web, load: Load) -> None:
    steps = Steps(
        lambda: web.update(labels={"step": "1"}, wait=False), lambda: swarm.kill("n4", limit=3), may_fail=True
    )

    with load(web, rate=20, targets="all-nodes", connect_timeout=2, read_timeout=5) as run:
        web.update(image=NEXT_IMAGE, during=steps)

    assert sum(run.result.audits.expected_losses.expected.values()) == run.lost > 0
    assert "because" not in run.explain()


def test_roles_change_and_return(swarm: Cluster) -> None:
    def managers() -> list[str]:
        return [node.name for node in swarm.nodes if node.client.info()["Swarm"]["ControlAvailable"]]

    swarm.promote("n4")
    follower = swarm.follower
    with swarm.demote(follower):
        assert managers() == [node.name for node in swarm.nodes if node is not follower]
    assert managers() == ["n1", "n2", "n3", "n4"]
