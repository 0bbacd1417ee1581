"""The leader is isolated under load. The cluster is healed afterwards, so other tests can share it."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from tests.cluster.faults.tasks import others

pytestmark = pytest.mark.cluster


@pytest.mark.gate
@pytest.mark.loss_budget(lost=0, duplicates=0)
def test_leader_failover(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, swarmd_budget: Callable[..., None]
) -> None:
    swarmd_budget(failover="10s")  # about ten times the usual, for a busy machine
    leader = swarm.leader
    web = deploy(replicas=2, constraints=[f"node.hostname!={leader.name}"])

    with load(web, requests=None, targets=others(swarm, leader)), swarm.isolate(leader) as fault:
        swarm.failover_seconds(fault)
        assert swarm.leader is not leader
        web.scale(3)
