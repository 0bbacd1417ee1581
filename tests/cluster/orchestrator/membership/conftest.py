"""Each module that changes managers, autolock or root certificates gets its own cluster."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.local import Cluster


@pytest.fixture(scope="module")
def swarm(fresh_swarm: Cluster) -> Cluster:
    """The requesting module's own cluster."""
    return fresh_swarm
