"""The lag of the stand-in for IPVS, as a node's engine log shows it."""

from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.stand_in import StandInAudit
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.measure.observers.stand_in import lags_in_log
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, evaluate
from tests.unit.pytest_swarm.rollouts import STARTED, books
from tests.unit.pytest_swarm.verdict.releases import crash

ADDED = "addServiceBinding from handleEpTableEvent START for web 3f1"
WITHDRAWN = "rmServiceBinding from deleteServiceInfoFromCluster START for web 3f1"


def engine(seconds, message):
    return f'time="1970-01-01T00:00:{seconds:012.9f}Z" level=debug msg="{message}"'


def applied(began, finished):
    return f"balancer applied {began} {finished}"


def lags(*lines, faults=()):
    return [lag.until - lag.since for lag in lags_in_log("\n".join(lines), (10, 40), faults, now=50)]


def test_a_decision_waits_for_a_read_that_began_after_it():
    assert lags(engine(11, ADDED), applied(10.9, 11.1), applied(11.1, 11.25)) == [pytest.approx(0.25)]


def test_a_decision_that_was_never_applied_is_still_waiting():
    assert lags(applied(10, 10.1), engine(20, WITHDRAWN)) == [30]


def test_decisions_outside_the_load_do_not_count():
    assert lags(engine(5, ADDED), engine(45, ADDED)) == []


def test_a_node_that_was_down_has_not_lagged():
    assert lags(engine(11, WITHDRAWN), engine(15, "API listen on /run/docker.sock"), applied(15.1, 15.2)) == []
    assert lags(engine(11, WITHDRAWN), applied(20, 20.1), faults=[11.01]) == []
    assert lags(engine(12, WITHDRAWN), applied(20, 20), faults=[11]) == [8]


@pytest.mark.parametrize(
    ("seen", "unread", "invalid"),
    [([], [], []), ([0.01, 0.4], [], []), ([0.01, 0.6], [], ["stand-in-lagged"]), ([], ["n2"], ["stand-in-unread"])],
)
def test_every_run_names_the_stand_in_and_a_long_or_unknown_lag_is_invalid(seen, unread, invalid):
    note, *others = StandInAudit.of([Period(0, seconds) for seconds in seen], unread).findings()

    assert note.code == "ipvs-stand-in"
    assert [(finding.code, finding.severity) for finding in others] == [(code, "invalid") for code in invalid]


@pytest.mark.parametrize(
    ("fate", "status", "lag_begins", "crashes", "result"),
    [
        ("answered", 200, 5, False, "invalid"),
        ("refused", None, 5, False, "invalid"),
        ("http-error", 502, 5, False, "invalid"),
        ("http-error", 500, 5, False, "over-budget"),
        ("http-error", 500, 2.7, False, "invalid"),
        ("answered", 200, 5, True, "over-budget"),
    ],
)
def test_a_lag_does_not_excuse_the_applications_own_failure(fate, status, lag_begins, crashes, result):
    ledger, operation = books(60, {30: fate})
    for entry in ledger.losses:
        entry.record.status = status
    services = crash("worker", "shop:2", "during the update", "KeyError") if crashes else None
    lag = Period(STARTED + lag_begins, STARTED + lag_begins + 0.6)
    audits = Audits(stand_in=StandInAudit.of([lag], []), services=services)
    observed = Observation(LoadSettings(), ledger, [operation], None, audits=audits)

    assert evaluate(observed, MeasureConfig("test", Path(), Budget.parse("lost=0")), ChangeOutcome()).status == result
