"""From a history to the verdict and the budget."""

import dataclasses
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.policy import PolicyAudit
from pytest_swarm.analysis.budget import BadBudget, Budget, require_in_baselines
from pytest_swarm.analysis.causes.causes import Cause, LossCause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.checks.policy.checker import check_history
from pytest_swarm.checks.policy.outages import blame_violations
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, ServiceInfo
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.policy.histories import (
    POLICY,
    history,
    in_batches,
    new,
    old,
    scaled_during_the_first_start,
)
from tests.unit.pytest_swarm.verdicts import conclusion_of

UPDATE = Operation("update", 10.0, 35.0)
SCALE = Operation("scale 2 to 3", 15.9, 30.0)


def result(observed, *operations, budget="lost=0", lost=(), cause=Cause.ALL_REPLICAS):
    """One request a second for 40 s. The diagnosis has blamed `cause` for those that were `lost`."""
    records = [record(at, "refused" if at in lost else "answered", at=at + 0.5, seconds=0.01) for at in range(40)]
    ledger = balance(records, [], split_into_phases(0.0, 40.0, operations), len(records))
    causes = (
        [LossCause(cause, len(lost), (), "Use start-first.", losses=ledger.losses, full_name="web")] if lost else []
    )
    policy, causes = blame_violations(check_history(dataclasses.replace(observed, full_name="web"), operations), causes)
    service = ServiceInfo("docker", "web:1", 2, POLICY)
    audits = Audits(policy=PolicyAudit(services=(policy,)))
    observation = Observation(LoadSettings(), ledger, operations, None, causes=causes, service=service, audits=audits)
    config = MeasureConfig("test", Path(), Budget.parse(budget))
    ended = result_of(observation, config, ChangeOutcome(), checks_for(LoadSettings()))
    return dataclasses.replace(ended, measures_update=True)


def test_a_kept_policy_is_one_line():
    run = result(in_batches(3, 1), UPDATE, budget="policy_violations=0,min_replicas=2")

    assert run.status == "passed"
    assert conclusion_of(run).facts == ("policy kept; at least 2 of 3 replicas served",)


def test_a_violation_is_the_cause_of_the_losses_in_its_outage(snapshot):
    run = result(scaled_during_the_first_start(), UPDATE, SCALE, lost=[3, *range(16, 23)])

    assert [(cause.code, cause.count) for cause in run.causes] == [("policy-broken", 7), ("all-replicas-stopped", 1)]
    assert run.audits.policy.services[0].violations[0].lost == 7
    assert run.explain() == snapshot


def test_a_loss_that_a_correct_update_has_too_keeps_its_cause():
    run = result(scaled_during_the_first_start(), UPDATE, SCALE, lost=[16], cause=Cause.STOPPED_BUSY)

    assert [cause.cause for cause in run.causes] == [Cause.STOPPED_BUSY]


def test_a_violation_without_a_loss_only_warns_unless_the_budget_limits_it():
    warned = result(scaled_during_the_first_start(), UPDATE, SCALE)
    limited = result(scaled_during_the_first_start(), UPDATE, SCALE, budget="policy_violations=0")

    assert (warned.status, limited.status) == ("passed", "over-budget")
    assert "at 6.0 s, after scale 2 to 3" in conclusion_of(warned).warnings[0]
    assert conclusion_of(limited).warnings == ()
    assert "1. Docker broke the update policy of web: parallelism is 1" in limited.explain()


def test_the_fewest_replicas_are_a_lower_limit():
    (broken,) = result(in_batches(3, 1), UPDATE, budget="min_replicas=3").broken

    assert str(broken) == "min_replicas: required 3, seen 2"
    with pytest.raises(BadBudget, match="lower limit"):
        require_in_baselines("min_replicas")


def test_an_untested_policy_does_not_keep_a_limit():
    unknown = history(old("a1", 10.0), new("c1", 10.0, 11.0, 20.0))

    run = result(unknown, UPDATE, budget="policy_violations=0")

    assert [limit.seen for limit in run.broken] == [None]
    assert conclusion_of(run).facts[0].startswith("policy untested")
    assert result(unknown, UPDATE).status == "passed"
