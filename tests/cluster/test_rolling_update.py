"""The article's experiment: update three replicas of a service without graceful shutdown, under load."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.service import Service
from tests.cluster.conftest import QUICK
from tests.cluster.losses import assert_nothing_lost

pytestmark = pytest.mark.cluster


@pytest.mark.loss_budget(lost=0, duplicates=0)
def test_the_article_loses_nothing(deploy: Callable[..., Service], load: Load) -> None:
    """The article's setup, which lost 8 of 500: Docker's default order, and all requests sent to one node."""
    web = deploy(replicas=3)

    with load(web, users=10, requests=500, targets="one-node") as run:
        web.update(image="docker-swarm-test:2")

    assert_nothing_lost(run)


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_an_update_loses_nothing(deploy: Callable[..., Service], load: Load, order: str) -> None:
    web = deploy(replicas=3, order=order, env=QUICK)

    with load(web, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert_nothing_lost(run)


@pytest.mark.soak
@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_an_update_of_the_article_service_loses_nothing(deploy: Callable[..., Service], load: Load, order: str) -> None:
    web = deploy(replicas=3, order=order)

    with load(web, users=10, requests=500, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert_nothing_lost(run)
