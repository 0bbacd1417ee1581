"""What a change did to a Locust file. Its users start within 1 s, and an update lasts from 5 s to 10 s."""

import random
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.causes import find_causes
from pytest_swarm.analysis.guards import Control, Expectations, LoadOutput
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.locustfile.audit import audit_locustfile
from pytest_swarm.checks.locustfile.check import LocustfileCheck
from pytest_swarm.checks.locustfile.steady_failures import with_steady_failures
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, evaluate
from swarm_loadgen.record import ACCEPTED, Shape
from swarm_loadgen.user_file.reports import TaskError
from tests.unit.pytest_swarm.analysis.losses import TWO
from tests.unit.pytest_swarm.books import record

UPDATE = Operation("update", 5.0, 10.0)
TASKS = [TaskLifetime(1, -60.0, 7.0, task="old"), TaskLifetime(1, 6.0, float("inf"), task="new")]


def request(at, outcome=200, path="/book", seconds=0.01, **fields):
    """`outcome` is a status, a class of losses, or ACCEPTED for an accepted 409."""
    if outcome == ACCEPTED:
        fields |= {"status": 409, "error": ACCEPTED}
    elif isinstance(outcome, int):
        fields |= {"status": outcome, "request_class": "answered" if outcome < 400 else "http-error"}
    else:
        fields |= {"request_class": outcome}
    return replace(record(0, at=at, seconds=seconds, version=None), path=path, **fields)


def traffic(outcome=lambda _: 200, path="/book", until=12):
    """Ten requests per second. `outcome` gets the time in tenths of a second."""
    return [request(tick / 10, outcome(tick), path) for tick in range(10 * until)]


def judge(requests, errors=(), budget="lost=0", operations=(UPDATE,), **keywords):
    records = [replace(sent, request_id=f"run-{number:06d}") for number, sent in enumerate(requests)]
    phases = split_into_phases(0.0, max(sent.finished for sent in records), operations)
    ledger = replace(balance(records, [], phases, len(records)), untouched_until=5.0, users_started=1.0)
    ledger = with_steady_failures(ledger)
    output = LoadOutput(records, len(records), 0, Control(1, 0, 0.0), clients=("HttpUser",))
    observed = Observation(
        parse_settings({"locustfile": "f.py", **keywords}),
        ledger,
        operations,
        Expectations(1, 0, output),
        causes=find_causes(ledger, TASKS, TWO),
        audits=Audits(locustfile=audit_locustfile(ledger, errors)),
    )
    config = MeasureConfig("test", Path(), Budget.parse(budget), explainers=LocustfileCheck.explainers)
    return evaluate(observed, config, ChangeOutcome())


def causes_of(result):
    return [(cause.code, cause.count) for cause in result.causes]


def error(at, count=1, request_id="", follows_failure=False):
    return TaskError(at, "f.py:9", 'reply.json()["token"]', "KeyError", "'token'", request_id, follows_failure, count)


def test_steady_failures_come_after_the_losses_of_the_change() -> None:
    result = judge([*traffic(lambda tick: 200 if tick % 10 else 409), request(6.95, 502)], expect={"/seats": 429})

    assert causes_of(result) == [("stopped-in-flight", 1), ("fails-without-update", 12)]
    text = result.explain()
    assert "2. A route also fails without the update" in text
    assert 'expect={"/seats": 429, "GET /book": 409}' in text
    assert text.index("status 502 after") < text.index("status 409 after")


def test_one_early_failure_does_not_hide_an_outage() -> None:
    result = judge(traffic(lambda tick: 502 if tick == 20 or 60 <= tick < 90 else 200))

    assert causes_of(result)[-1] == ("fails-without-update", 1)
    assert "expect=" not in result.explain()


def test_a_rare_4xx_is_not_blamed_on_a_stop() -> None:
    result = judge([*traffic(), request(6.95, 404, "/seats/17")])

    assert causes_of(result) == [("rejected-by-application", 1)]
    assert "expect=" not in result.explain()


def test_a_steady_server_error_is_not_offered_for_acceptance() -> None:
    result = judge(traffic(lambda tick: 200 if tick % 10 else 500))

    assert causes_of(result) == [("fails-without-update", 12)]
    assert "expect=" not in result.explain()


@pytest.mark.integration
@pytest.mark.parametrize("share", [0.1, 0.5, 0.9])
def test_a_steady_accepted_status_passes(share: float) -> None:
    chance = random.Random(1)
    results = [judge(traffic(lambda _: ACCEPTED if chance.random() < share else 200)) for _ in range(20)]

    assert {result.status for result in results} == {"passed"}


@pytest.mark.parametrize(
    ("is_rejected", "status", "is_named"),
    [
        pytest.param(lambda tick: tick % 10 == 0 or tick > 70, "over-budget", True, id="replaced"),
        pytest.param(lambda tick: tick > 70 and tick % 5, "passed", True, id="more frequent"),
        pytest.param(lambda tick: tick > 40, "passed", True, id="sold out before"),
        pytest.param(lambda tick: tick % 40 > 10, "passed", True, id="rate limit"),
        pytest.param(lambda tick: True, "passed", False, id="never succeeded"),
    ],
)
def test_an_accepted_status_may_not_replace_the_successes(is_rejected, status: str, is_named: bool) -> None:
    result = judge(traffic(lambda tick: ACCEPTED if is_rejected(tick) else 200))

    assert result.status == status
    assert ("GET /book returned the accepted status 409" in result.explain()) == is_named


def test_paths_with_names_are_judged_together() -> None:
    def named(outcome):
        return [request(tick / 10, outcome(tick), f"/users/{'x' * tick}") for tick in range(120)]

    replaced = judge([*traffic(), *named(lambda tick: ACCEPTED if tick > 70 else 200)])
    steady = judge([*traffic(lambda tick: 404), *named(lambda tick: 200 if tick % 2 else 404)])

    assert "The route GET /users/* no longer succeeds" in replaced.explain()
    assert 'expect={"GET /book": 404, "GET /users/*": 404}' in steady.explain()


@pytest.mark.parametrize(("before", "status"), [(ACCEPTED, "over-budget"), (200, "passed")])
def test_an_exception_after_an_accepted_status_counts_if_the_file_handled_that_before(before, status: str) -> None:
    requests = [request(7, ACCEPTED), request(2, before), *traffic()]

    assert judge(requests, [error(7.1, request_id="run-000000")]).status == status


def test_a_rollback_does_not_hide_what_the_new_version_rejected() -> None:
    requests = traffic(lambda tick: ACCEPTED if 70 < tick < 130 else 200, until=16)

    result = judge(requests, operations=(UPDATE, Operation("rollback", 12.0, 15.0)))

    assert [verdict.key for verdict in result.broken] == ["routes_rejected"]


def test_a_new_exception_shows_its_line_and_its_response() -> None:
    logins = [request(at, path="/login", shape=Shape(keys=(key,))) for at, key in ((7, "jwt"), (2, "token"))]

    text = judge([*logins, *traffic()], [error(7.1, request_id="run-000000")]).explain()

    assert 'reply.json()["token"]' in text
    assert "GET /login: status 200, JSON with `jwt`; before the change, it had `token`" in text


@pytest.mark.parametrize(
    ("errors", "budget", "status"),
    [
        ([error(7)], "p99=1s", "over-budget"),
        ([error(7)], "task_errors=1", "passed"),
        ([error(7, follows_failure=True)], "lost=1", "passed"),
        ([error(2, 5), error(7, 9)], "lost=0", "passed"),
        ([error(2), error(7, 50)], "lost=0", "over-budget"),
    ],
)
def test_only_the_exceptions_of_the_change_exceed_a_budget(errors: list, budget: str, status: str) -> None:
    assert judge(traffic(), errors, budget).status == status


def test_routes_that_the_new_version_never_served_are_named() -> None:
    rare = [request(at, path="/help") for at in (1, 2, 3, 4, 4.5, 9)]
    login = request(0, path="/login", in_start=True)

    audit = judge([*traffic(), *traffic(path="/pay", until=7), *rare, login]).audits.locustfile

    assert (audit.vanished_routes, audit.start_routes) == (("GET /pay",), ("GET /login",))


def test_no_route_has_vanished_between_two_changes_without_a_pause() -> None:
    drains = (Operation("drain n1", 5.01, 5.02), Operation("drain n2", 5.03, 10.0))

    assert judge(traffic(), operations=drains).audits.locustfile.vanished_routes == ()


def test_a_route_that_only_the_rollback_brings_back_has_vanished() -> None:
    operations = (Operation("update", 5.0, 6.0), Operation("rollback", 9.0, 10.0))
    payments = [each for each in traffic(path="/pay") if not 5.0 <= each.scheduled < 10.0]

    audit = judge([*traffic(), *payments], operations=operations).audits.locustfile

    assert audit.vanished_routes == ("GET /pay",)


def test_latency_limits_leave_out_the_start_of_users() -> None:
    logins = [request(0, seconds=0.9), request(8, seconds=0.9, in_start=True)]

    result = judge([*logins, *traffic()], budget="slowest=100ms")

    assert result.status == "passed"
    assert [(phase.requests, phase.p99_seconds) for phase in result.audits.locustfile.phases] == [
        (12, 0.9),
        (40, 0.01),
        (50, 0.01),
        (20, 0.01),
    ]


def test_users_that_all_hang_are_a_loss_and_not_an_invalid_run() -> None:
    result = judge([*traffic(until=9), request(9, "timed-out", seconds=30)])

    assert (result.status, causes_of(result)) == ("over-budget", [("route-hangs", 1)])


@pytest.mark.parametrize(
    ("requests", "seconds"),
    [
        ([request(7)], 0.01),
        ([request(7, "refused")], 0.01),
        ([request(6, "refused"), request(8, "refused")], 2.01),
        ([request(6, "refused"), request(7), request(8, "refused")], 0.01),
        ([request(6, seconds=3.1), request(8.9, seconds=0.1)], 3.0),
        ([request(3, 409), request(6, 409), request(8, 409)], 0.01),
    ],
)
def test_waits_are_not_downtime(requests: list, seconds: float) -> None:
    assert judge([request(2), *requests, request(15)]).ledger.longest_gap == pytest.approx(seconds)
