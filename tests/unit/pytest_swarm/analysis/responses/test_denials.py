"""A load from a recording is not blamed on the release when its credentials expire, or its quota is used up."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.guards import Control, Expectations, LoadOutput
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, Status, evaluate
from pytest_swarm.watch.undo import BudgetMonitor
from swarm_loadgen.record import ClientRecord, Instant
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.verdicts import conclusion_of
from tests.unit.workloads.generator.swarm_loadgen.deploys import Reply, document, page, record_of

UPDATE = Operation("update", 10.0, 20.0)
BUDGET = Budget.parse("lost=0,longest_gap=2s")
GOOD = document({"data": {"me": "ann"}})
EXPIRED = document({"detail": "no"}, status=401)
ACCOUNT = RouteSettings(path="/me", name="/me", is_stateful=True)
HOME = RouteSettings(path="/", name="/")

Site = Callable[[RouteSettings, float], Reply]


def measure(site: Site, *routes: RouteSettings) -> tuple[Result, bool]:
    """Return the result of ten requests a second for 30 s, and whether --undo would have run."""
    settings, records = LoadSettings(routes=routes), list[ClientRecord]()
    monitor, is_undone = BudgetMonitor(BUDGET, UPDATE.started, settings.rules), False
    for number in range(300):
        route, due = routes[number % len(routes)], number / 10
        record = record_of(site(route, due), path=route.name)
        records.append(dataclasses.replace(record, request_id=f"r{number:03}", scheduled=due, finished=due))
        if number % 10 == 9:
            monitor.add(records[-10:])
            is_undone |= bool(monitor.broken(UPDATE, Instant(due)))
    ledger = balance(records, [], split_into_phases(0.0, 30.0, [UPDATE]), 300, rules=settings.rules)
    expected = Expectations(1, 0, LoadOutput(records, 300, 0, Control(1, 0, 0.0)))
    observed = Observation(settings, ledger, [UPDATE], expected)
    return evaluate(observed, MeasureConfig("test", Path(), BUDGET), ChangeOutcome()), is_undone


@pytest.mark.integration
@pytest.mark.parametrize(
    "denial",
    [
        EXPIRED,
        page("CSRF check failed", status=403),
        page("", "Location: /accounts/login", status=302),
        page('<title>Welcome</title><input type="password">'),
        document({"data": None, "errors": [{"message": "log in"}]}),
        page("slow down", status=429),
    ],
    ids=["token", "csrf", "redirect", "form", "graphql", "rate limit"],
)
def test_a_lasting_denial_is_no_loss_and_leaves_the_run_unproven(denial: Reply) -> None:
    result, is_undone = measure(lambda _, due: denial if due >= 15 else GOOD, ACCOUNT)

    assert (result.status, result.ledger.lost, result.ledger.changes, is_undone) == (Status.UNPROVEN, 0, (), False)
    assert "150 requests were denied (first: GET /me" in unwrapped(result.explain())
    assert conclusion_of(result).warnings[0].startswith("150 requests were denied")


def test_one_denied_route_leaves_the_run_unproven() -> None:
    result, is_undone = measure(
        lambda route, due: EXPIRED if route is ACCOUNT and due >= 15 else GOOD, ACCOUNT, HOME, HOME
    )

    assert (result.status, result.ledger.lost, is_undone) == (Status.UNPROVEN, 0, False)
    assert "GET /me is rejected since the change" in result.verdict()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("message", "status"),
    [
        ("API rate limit exceeded", Status.PASSED),
        ("Invalid token", Status.UNPROVEN),
        ("sorry, too many clients already", Status.OVER_BUDGET),
        ("connection limit exceeded", Status.OVER_BUDGET),
        ("relation orders does not exist", Status.OVER_BUDGET),
    ],
)
def test_the_message_of_a_json_error_decides(message: str, status: Status) -> None:
    error = document({"data": None, "errors": [{"message": message}]})

    result, is_undone = measure(
        lambda route, due: error if route is ACCOUNT and due >= 15 else GOOD, ACCOUNT, HOME, HOME
    )

    assert (result.status, is_undone) == (status, status is Status.OVER_BUDGET)


def test_a_403_that_recovers_is_lost() -> None:
    result, _ = measure(lambda _, due: page("no", status=403) if 12 <= due < 14 else GOOD, ACCOUNT)

    assert (result.status, result.ledger.lost) == (Status.OVER_BUDGET, 20)


@pytest.mark.integration
@pytest.mark.parametrize(("route", "status"), [(HOME, 401), (ACCOUNT, 404), (ACCOUNT, 500)])
def test_what_stale_credentials_cannot_explain_is_lost(route: RouteSettings, status: int) -> None:
    result, is_undone = measure(lambda _, due: page("no", status=status) if due >= 15 else GOOD, route)

    assert (result.status, result.ledger.lost, is_undone) == (Status.OVER_BUDGET, 150, True)


def test_a_denial_is_lost_if_the_same_credentials_succeed_later() -> None:
    """The new version has another key, and the old one serves every second request until the update ends."""
    result, _ = measure(lambda _, due: EXPIRED if due >= 20 or (due >= 12 and due * 10 % 2) else GOOD, ACCOUNT)

    assert result.status is Status.OVER_BUDGET
    assert set(result.ledger.kinds) == {"http-error-signed-out"}


@pytest.mark.parametrize(("route", "status"), [(HOME, 429), (ACCOUNT, 403)])
def test_a_quota_that_recovers_is_neither_loss_nor_downtime(route: RouteSettings, status: int) -> None:
    result, is_undone = measure(lambda _, due: page("quota exceeded", status=status) if 12 <= due < 18 else GOOD, route)

    assert (result.status, is_undone) == (Status.PASSED, False)
