"""Workers in the load's container measure an update as one process does."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import NEXT_IMAGE, QUICK

pytestmark = [pytest.mark.cluster, pytest.mark.soak]


@pytest.mark.loss_budget(lost=0)
@pytest.mark.parametrize(
    "settings",
    [{"rate": 20}, {"users": 4, "requests": None}, {"users": 4, "locustfile": Path(__file__).with_name("visitors.py")}],
    ids=["open", "closed", "locustfile"],
)
def test_workers_lose_nothing_in_an_update(
    deploy: Callable[..., Service], load: Load, settings: dict[str, Any]
) -> None:
    web = deploy(replicas=2, order="start-first", env=QUICK)

    with load(web, workers=2, **settings) as run:
        web.update(image=NEXT_IMAGE)

    assert run.versions == {"1", "2"}
    assert run.ledger.sent > 50
