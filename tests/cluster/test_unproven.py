"""A loss budget on a real cluster, with and without a change during the load."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import InvalidRun, Load
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import with_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost=0)]


def test_a_budget_needs_a_change_during_the_load(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2)

    with pytest.raises(InvalidRun, match=r"^unproven: no change was detected"), load(web, requests=60):
        web.scale(2)
    with load(web, requests=30, expect_change=False) as steady:
        pass
    with load(web, requests=None) as external:
        web.reconfigure(lambda spec: with_replicas(spec, 3))  # like another client, this records no operation

    assert external.operations == []
    assert steady.result.status == external.result.status == "passed"
