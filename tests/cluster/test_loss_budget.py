"""Loss budgets with an open-loop load on a real cluster: a draining update meets its budget, and others exceed it."""

from __future__ import annotations

import re

import pytest

from pytest_swarm import BudgetBroken, Cluster, Load

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost=0, duplicates=0, p99="5s")]

COMMAND = "/docker-swarm-test"


def test_an_open_load_meets_its_budget(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, order="start-first")

    with load(web, rate=10, late_after=2, targets="all-nodes", minimum_rate=5) as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
    assert run.ledger.sent > 50
    assert run.control.asked > 20


def test_no_drain_exceeds_the_budget(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=COMMAND,
        replicas=2,
        labels={"swarm.drain": "off", "swarm.withdraw": "off"},
    )

    run = load(web, users=10, requests=None, targets="all-nodes")
    with pytest.raises(BudgetBroken, match=r"^the loss budget is broken: lost: allowed 0, seen [1-9]") as failure, run:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert "while replacing slot" in " ".join(str(failure.value).split())
    assert re.search(r"control target: \d+ of \d+ requests succeeded", str(failure.value))
