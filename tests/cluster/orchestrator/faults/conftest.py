"""Each module that injects faults gets its own cluster."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.local import Cluster


@pytest.fixture(scope="module")
def swarm(fresh_swarm: Cluster) -> Cluster:
    """The requesting module's own cluster."""
    return fresh_swarm


@pytest.fixture
def three_own_managers(swarm: Cluster) -> None:
    """Skip the test unless the cluster has at least three managers of swarmd."""
    if swarm.engine.name == "docker":
        pytest.skip("requires this project's managers")
    if swarm.managers < 3:
        pytest.skip("requires three managers")
