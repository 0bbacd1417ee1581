"""The rig shared by the tests of a module."""

from collections.abc import Iterator

import pytest

from tests.cluster.orchestrator.network.rig import Rig, rig


@pytest.fixture(scope="module")
def built_rig() -> Iterator[Rig]:
    with rig() as built:
        yield built


@pytest.fixture
def cluster(built_rig: Rig) -> Rig:
    """Three nodes, a client, and tasks that are all serving at the start of the test."""
    built_rig.serve_all()
    return built_rig
