"""A wait that cannot succeed ends early with its cause, and one that is merely slow still succeeds."""

from __future__ import annotations

import threading

import pytest
from docker.errors import APIError, NotFound

from pytest_swarm import Cluster, DeadlineExceeded, EngineRefused, OperationFailed
from tests.cluster.conftest import COMMAND, IMAGE, command_of

pytestmark = pytest.mark.cluster

FIRST = f"{IMAGE}:1"
UNREADY = ["/usr/bin/python3", "-ISBc", "import os, signal; signal.signal(15, lambda *_: os._exit(0)); signal.pause()"]


def server(way: str, port: int) -> list[str]:
    return [*command_of("starting_server.py"), way, str(port)]


@pytest.fixture
def swarmd(swarm: Cluster) -> Cluster:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode does not wait for a port")
    return swarm


@pytest.fixture
def majority(swarm: Cluster) -> list[str]:
    """Two of three managers. One is the leader, so that the third cannot go on as if it led."""
    if swarm.managers != 3:
        pytest.skip("needs three managers")
    leader = swarm.leader.name
    return [leader, "n2" if leader == "n1" else "n1"]


def test_an_update_to_a_missing_image_names_it_and_says_why(swarm: Cluster) -> None:
    web = swarm.deploy(FIRST, command=COMMAND, replicas=1)

    with pytest.raises(OperationFailed, match=f"No such image: {IMAGE}:3.*not in the local engine, and cannot"):
        web.update(image=f"{IMAGE}:3")


def test_an_unhealthy_task_is_named_as_such_although_it_exits_gracefully(swarm: Cluster) -> None:
    with pytest.raises(OperationFailed, match="unhealthy container"):
        swarm.deploy(FIRST, command=UNREADY, replicas=1, healthcheck={"test": "exit 1", "retries": 1})


def test_a_wrong_target_port_ends_a_deploy_before_its_timeout(swarmd: Cluster) -> None:
    with pytest.raises(DeadlineExceeded, match=r"does not converge: .*deploy it with publish=\{8080: 3000\}"):
        swarmd.deploy(FIRST, command=server("at-once", 3000), replicas=1, timeout=50)


def test_an_update_that_moves_the_port_ends_before_the_swarm_pauses_it(swarmd: Cluster) -> None:
    web = swarmd.deploy(FIRST, command=server("at-once", 8080), replicas=1, order="start-first")

    with pytest.raises(OperationFailed, match="listens on port 3000, not on 8080"):
        web.update(command=server("at-once", 3000))


def test_a_server_may_open_its_metrics_port_first(swarm: Cluster) -> None:
    web = swarm.deploy(FIRST, command=server("metrics-first", 8080), replicas=1, timeout=50)

    assert [task["Status"]["State"] for task in web.tasks()] == ["running"]


def test_a_hold_does_not_wait_for_a_task_without_a_node(swarm: Cluster) -> None:
    web = swarm.deploy(FIRST, command=COMMAND, replicas=2, publish={})

    with pytest.raises(DeadlineExceeded, match="does not converge: no suitable node"):
        web.update(constraints="node.labels.disk == ssd", hold=1)


def test_a_dns_watch_does_not_wait_for_watchers_that_cannot_start(swarm: Cluster) -> None:
    web = swarm.deploy(FIRST, command=COMMAND, replicas=1, publish={}, networks=swarm.create_network("backend"))

    with pytest.raises(DeadlineExceeded, match=r"stopped waiting .* pass image="), swarm.dns(web, image=f"{IMAGE}:3"):
        pass


def test_a_refusal_belongs_to_the_plugin_and_to_docker_py(swarm: Cluster) -> None:
    web = swarm.deploy(FIRST, command=COMMAND, replicas=1)

    with pytest.raises(EngineRefused, match="before you roll it back") as refused:
        web.rollback()
    with pytest.raises(NotFound, match="check the name"):
        swarm.api.inspect_service("missing")

    assert isinstance(refused.value, APIError)


def test_a_leader_is_awaited_only_if_a_quorum_can_return(swarm: Cluster, majority: list[str]) -> None:
    with swarm.kill(majority[0], limit=200), swarm.kill(majority[1], limit=200) as fault:
        with pytest.raises(DeadlineExceeded, match="no quorum, which needs 2 of 3 managers"):
            swarm.failover_seconds(fault, timeout=100)
        healer = threading.Timer(2, fault.heal)
        healer.start()
        assert swarm.wait_for_leader(100).name != majority[0]
        healer.join()
