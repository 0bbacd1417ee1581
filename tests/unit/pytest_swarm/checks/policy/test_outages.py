"""Which losses a violation is blamed for."""

import pytest

from pytest_swarm.analysis.audits.policy import PolicyRule, PolicyViolation, ServicePolicy, ServingCount
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.checks.policy.outages import losses_of_violations
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.policy.histories import history, old

SERVING = tuple(ServingCount(*count) for count in [(0.0, 1), (10.0, 0), (15.0, 1), (30.0, 0), (35.0, 1)])


def blamed(times, lost, succeeded=(), blind=(0.0, 0.0)):
    """Return when the requests were sent that go to violations at these times. Outages begin at 10 s and at 30 s."""
    records = [record(n, "refused" if at in lost else "answered", at=at) for n, at in enumerate([*lost, *succeeded])]
    ledger = balance(records, [], split_into_phases(0.0, 40.0, []), len(records))
    violations = tuple(
        PolicyViolation(rule=PolicyRule.ORDER, message="", time=time, events=(), stops_task=True) for time in times
    )
    policy = ServicePolicy(
        service="web", replacements=2, fewest_serving=0, replicas=1, violations=violations, serving=SERVING
    )
    cause = proofs.found(Cause.ALL_REPLICAS, len(lost), (), "", losses=ledger.losses)
    _, requests = losses_of_violations(policy, [cause], history(old("a1", 11.0, blind=blind)), ledger)
    return [entry.record.scheduled for entry in ledger.losses if entry.record.request_id in requests]


def test_an_outage_has_the_losses_from_a_second_before_it_until_a_second_after_it():
    assert blamed([10.0], [8.9, 9.0, 16.0, 16.1]) == [9.0, 16.0]


@pytest.mark.parametrize(("time", "losses"), [(7.9, []), (8.0, [12.0]), (12.0, [12.0]), (12.1, [])])
def test_a_violation_begins_an_outage_within_two_seconds_of_it(time, losses):
    assert blamed([time], [12.0]) == losses


@pytest.mark.parametrize(("times", "losses"), [([30.0], [32.0]), ([10.0, 30.0], [12.0, 32.0])])
def test_each_outage_is_judged_by_itself(times, losses):
    assert blamed(times, [12.0, 32.0]) == losses


@pytest.mark.parametrize(("polled", "losses"), [(12.0, []), (12.5, [13.0])])
def test_a_violation_may_be_dated_to_the_end_of_a_long_time_without_polls(polled, losses):
    assert blamed([13.5], [13.0], blind=(10.0, polled)) == losses


def test_without_polls_an_outage_begins_after_the_last_success():
    assert blamed([14.0], [11.0, 14.5], succeeded=[14.0], blind=(10.0, 14.0)) == [14.5]
