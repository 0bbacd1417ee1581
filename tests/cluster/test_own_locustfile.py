"""An ordinary Locust file, written without this project in mind, drives the load unchanged."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken, Cluster, Load
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import QUICK, command_of

pytestmark = pytest.mark.cluster
BOOKERS = Path(__file__).with_name("bookers.py")
CONFLICTS = {"POST /bookings": 409}


@pytest.mark.loss_budget(lost=0, p99="5s")
def test_custom_locustfile_loses_nothing_in_an_update(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, order="start-first", env=QUICK)

    with load(web, locustfile=Path(__file__).with_name("visitors.py"), users=5) as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
    assert run.ledger.sent > 50
    assert run.not_checked == ["the locustfile's requests have no id: duplicates cannot be detected"]


@pytest.fixture
def bookings(swarm: Cluster) -> Service:
    return swarm.deploy("docker-swarm-test:1", command=command_of("booking_server.py"), replicas=1, order="start-first")


def test_steady_conflicts_get_the_line_that_accepts_them(bookings: Service, load: Load) -> None:
    with pytest.raises(BudgetBroken), load(bookings, locustfile=BOOKERS) as run:
        bookings.update(force=True)

    assert [cause.code for cause in run.causes] == ["fails-without-update"]
    assert 'expect={"POST /bookings": 409}' in run.explain()


@pytest.mark.gate
@pytest.mark.shutdown_check
@pytest.mark.loss_budget(lost=0, abandoned=0)
def test_accepted_conflicts_pass(bookings: Service, load: Load) -> None:
    with load(bookings, locustfile=BOOKERS, expect=CONFLICTS) as run:
        bookings.update(force=True)

    assert run.result.audits.locustfile.accepted > 10
    assert not run.doubt
    assert not [file for file in run.folder.rglob("*") if file.is_file() and b"otter-swims" in file.read_bytes()]


@pytest.mark.loss_budget(lost=0)
def test_accepted_conflicts_hide_no_gateway_error(bookings: Service, load: Load) -> None:
    with pytest.raises(BudgetBroken), load(bookings, locustfile=BOOKERS, expect=CONFLICTS, workers=2) as run:
        bookings.update(env={"FAILURES": "3"})

    assert run.ledger.kinds == {"http-error-502": 3}
