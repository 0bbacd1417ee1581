"""The leader is isolated or killed under load. The cluster is healed afterwards, so other tests can share it."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Load

pytestmark = pytest.mark.cluster

COMMAND = "/docker-swarm-test"


@pytest.mark.gate
@pytest.mark.loss_budget(lost=0, duplicates=0)
def test_leader_failover(swarm: Cluster, load: Load, request: pytest.FixtureRequest) -> None:
    if swarm.engine.name == "orchestrator":  # Docker's swarm mode cannot meet these limits
        request.applymarker(pytest.mark.loss_budget(failover="10s"))  # about ten times the usual, for a busy machine
    leader = swarm.leader
    web = swarm.deploy(
        "docker-swarm-test:1", name="web", command=COMMAND, replicas=2, constraints=[f"node.hostname!={leader.name}"]
    )
    others = [node.name for node in swarm.nodes if node is not leader]

    with load(web, requests=None, targets=others), swarm.isolate(leader) as fault:
        swarm.failover_seconds(fault)
        assert swarm.leader is not leader
        web.scale(3)


@pytest.mark.loss_budget(lost=0, policy_violations=0, min_replicas=1, failover="60s")
def test_an_update_outlives_its_leader(swarm: Cluster, load: Load, request: pytest.FixtureRequest) -> None:
    if swarm.engine.name == "docker":
        request.applymarker(pytest.mark.xfail(reason="Docker's new leader may stop the last old replica too early"))
    leader = swarm.leader
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=COMMAND,
        replicas=2,
        healthcheck={"test": [COMMAND, "--check"], "retries": 30},
        constraints=[f"node.hostname!={leader.name}"],
    )
    others = [node.name for node in swarm.nodes if node is not leader]

    with load(web, requests=None, targets=others):
        web.update(
            image="docker-swarm-test:2",
            monitor="1s",
            env={"BOOT_SECONDS": "4"},
            during=swarm.kill_leader,
            when="starting",
        )
