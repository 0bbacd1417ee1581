"""The article's experiment and its variations: update a service without graceful shutdown, under load."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm import Cluster, Load

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost=0)]

COMMAND = "/docker-swarm-test"

QUICK = {"BLOCK_SECONDS": "0.2"}


@pytest.mark.loss_budget(duplicates=0)
def test_the_article_loses_nothing(swarm: Cluster, load: Load) -> None:
    """The article's setup, which lost 8 of 500: Docker's default order, and all requests sent to one node."""
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3)

    with load(web, users=10, requests=500, targets="one-node") as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@pytest.mark.loss_budget(duplicates=0)
def test_update_loses_nothing(swarm: Cluster, load: Load, order: str) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, order=order, env=QUICK)

    with load(web, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert run.versions == {"1", "2"}


def test_a_locust_file_loses_nothing(swarm: Cluster, load: Load) -> None:
    """Locust's users keep their connections, as browsers and pools do. The service has only its defaults."""
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3)

    with load(web, locustfile=Path(__file__).with_name("locustfile.py"), targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
    assert len({entry.record.target for entry in run.ledger.entries}) == len(swarm.nodes)


def test_an_update_of_a_back_end_loses_nothing(swarm: Cluster, load: Load) -> None:
    """The load goes to `front`, which calls `api` by its name for each request."""
    network = swarm.create_network("backend")
    api = swarm.deploy(
        "docker-swarm-test:1", name="api", command=COMMAND, replicas=2, env=QUICK, networks=network, publish={}
    )
    script = {"/front.py": Path(__file__).with_name("front.py")}
    front = swarm.deploy(
        "docker-swarm-test:1", name="front", command="python3 /front.py", configs=script, replicas=1, networks=network
    )

    with load(front, rate=20):
        api.update(image="docker-swarm-test:2", monitor="1s")


@pytest.mark.loss_budget(duplicates=0)
def test_a_rollback_loses_nothing(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=2, env=QUICK)
    web.update(image="docker-swarm-test:2", monitor="1s")

    with load(web, rate=20, targets="all-nodes") as run:
        web.rollback()

    assert run.versions == {"1", "2"}
    assert run.ledger.entries[-1].record.version == "1"


@pytest.mark.soak
@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@pytest.mark.loss_budget(duplicates=0)
def test_an_update_of_the_article_service_loses_nothing(swarm: Cluster, load: Load, order: str) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, order=order)

    with load(web, users=10, requests=500, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
