"""Which budget keys replace the default `lost=0`, and which repeated requests fail by default."""

from pathlib import Path

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation
from tests.unit.pytest_swarm.books import finished, received, record


def broken_keys(budget, records, events=()):
    ledger = balance(records, events, split_into_phases(0.0, 10.0, []), len(records))
    limits = Budget.parse(budget) if budget else Budget()
    config = MeasureConfig("test", Path(), limits)
    result = result_of(Observation(LoadSettings(), ledger, [], None), config, ChangeOutcome(), [])
    return [verdict.key for verdict in result.broken]


def with_one_loss():
    return [record(number, "refused" if number == 5 else "answered", at=number, seconds=0.1) for number in range(9)]


@pytest.mark.parametrize("budget", ["", "slowest=2s", "p50=2s", "p99=2s", "duplicates=3", "changed=3", "refused=0"])
def test_a_key_that_allows_no_loss_keeps_the_default(budget):
    assert "lost" in broken_keys(budget, with_one_loss())


@pytest.mark.parametrize("budget", ["lost=1", "ratio=0.5", "seconds_with_loss=5", "longest_gap=5s", "refused=1"])
def test_a_key_that_limits_the_losses_replaces_the_default(budget):
    assert broken_keys(budget, with_one_loss()) == []


@pytest.mark.parametrize(
    ("method", "broken"),
    [("POST", ["duplicates"]), ("PATCH", ["duplicates"]), ("GET", []), ("PUT", []), ("DELETE", [])],
)
def test_a_request_that_is_processed_twice_fails_unless_it_is_idempotent(method, broken):
    events = [event(1, task=task) for task in ("web.1.a", "web.2.b") for event in (received, finished)]

    assert broken_keys("", [record(1).altered(method=method)], events) == broken
