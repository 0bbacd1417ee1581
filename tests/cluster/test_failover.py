"""The leader is isolated under load. The cluster is healed afterwards, so other tests can share it."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from tests.cluster.faults.tasks import others, report

pytestmark = pytest.mark.cluster


@pytest.mark.gate
def test_isolating_the_leader_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    leader = swarm.leader
    web = deploy(replicas=2, constraints=[f"node.hostname!={leader.name}"])

    with load(web, requests=None, targets=others(swarm, leader)) as run, swarm.isolate(leader) as fault:
        failover = swarm.failover_seconds(fault)
        web.scale(3)

    report(f"leader isolated, failover after {failover:.2f} s", run)
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
