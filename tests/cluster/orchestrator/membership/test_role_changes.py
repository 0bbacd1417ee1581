"""Rapid demotions and promotions."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.local import Cluster
from tests.cluster.command_line import succeed
from tests.cluster.orchestrator.membership.test_nodes import manager_status

pytestmark = pytest.mark.cluster

ROUNDS = 4


def test_promotion_immediately_after_demotion(swarm: Cluster) -> None:
    leader = swarm.leader
    others = [node.name for node in swarm.nodes if node is not leader]
    succeed(leader, "node", "promote", *others)
    for _ in range(ROUNDS):
        succeed(leader, "node", "demote", *others)
        succeed(leader, "node", "promote", *others)
        assert [manager_status(leader, name) for name in others] == ["Reachable"] * len(others)
