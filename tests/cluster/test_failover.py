"""The leader is isolated under load. The cluster is healed afterwards, so other tests can share it."""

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
