"""Five-second requests outlast the fixed delays that orchestrators commonly use instead of draining."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service

pytestmark = pytest.mark.cluster


def test_update_waits_for_slow_requests(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env={"BLOCK_SECONDS": "5"})

    with load(web, users=20, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
