"""The article's experiment: update three replicas of a service without graceful shutdown, under load."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Load

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost=0, duplicates=0)]

COMMAND = "/docker-swarm-test"


def test_the_article_loses_nothing(swarm: Cluster, load: Load) -> None:
    """The article's setup, which lost 8 of 500: Docker's default order, and all requests sent to one node."""
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3)

    with load(web, users=10, requests=500, targets="one-node") as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_update_loses_nothing(swarm: Cluster, load: Load, order: str) -> None:
    web = swarm.deploy(
        "docker-swarm-test:1", name="web", command=COMMAND, replicas=3, order=order, env={"BLOCK_SECONDS": "0.2"}
    )

    with load(web, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert run.versions == {"1", "2"}


@pytest.mark.soak
@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_an_update_of_the_article_service_loses_nothing(swarm: Cluster, load: Load, order: str) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, order=order)

    with load(web, users=10, requests=500, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
