"""From a history to the verdict and the budget."""

import dataclasses
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.faults import ExpectedLossesAudit
from pytest_swarm.analysis.budget import BadBudget, Budget, require_in_baselines
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.leader_spans import LeaderSpan
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.checks.policy.check import with_policies
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.measure.check import EndedLoad
from pytest_swarm.measure.failure_causes import tolerated_faults
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, ServiceInfo
from pytest_swarm.plugin.search.summary import HistoryOutcome, summary_lines
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.budgets import SEARCH_FOR_HARM, STRICT_SEARCH
from tests.unit.pytest_swarm.checks.policy.histories import (
    history,
    in_batches,
    new,
    old,
    revision,
    scaled_during_the_first_start,
    task,
)
from tests.unit.pytest_swarm.checks.policy.test_serving import across_a_gap
from tests.unit.pytest_swarm.verdicts import conclusion_of

UPDATE = Operation("update", 10.0, 35.0)
SCALE = Operation("scale 2 to 3", 15.9, 30.0)


def result(observed, *operations, budget="lost=0", lost=(), cause=Cause.ALL_REPLICAS, others=()):
    """One request a second for 40 s. The diagnosis has blamed `cause` for those that were `lost`."""
    limits = Budget.parse(budget) if isinstance(budget, str) else budget
    records = [record(at, "refused" if at in lost else "answered", at=at + 0.5, seconds=0.01) for at in range(40)]
    ledger = balance(records, [], split_into_phases(0.0, 40.0, operations), len(records))
    causes = (
        [proofs.found(cause, len(lost), (), "Use start-first.", losses=ledger.losses, full_name="web")] if lost else []
    )
    histories = [dataclasses.replace(observed, full_name="web"), *others]
    diagnosed = EndedLoad(
        output=None, ledger=ledger, ledger_of=None, operations=operations, audits=Audits(), causes=causes
    )
    judged = with_policies(diagnosed, histories, on_path=["web"], counts_replicas="min_replicas" in limits.limits)
    service = ServiceInfo("docker", "web:1", 2, observed.revisions[1].policy)
    audits = judged.audits
    if "unexpected_losses" in {*limits.limits, *limits.defaults}:
        audits = audits.merged(Audits(expected_losses=ExpectedLossesAudit(expected={}, unexpected=ledger.lost)))
    observation = Observation(
        LoadSettings(),
        ledger,
        operations,
        None,
        causes=judged.causes,
        service=service,
        audits=audits,
        losses_of_policies=judged.losses_of_policies,
    )
    config = MeasureConfig("test", Path(), limits)
    ended = result_of(observation, config, ChangeOutcome(), checks_for(LoadSettings()))
    return dataclasses.replace(ended, measures_update=True)


def test_a_kept_policy_is_one_line():
    run = result(in_batches(3, 1), UPDATE, budget="policy_violations=0,min_replicas=2")

    assert run.status == "passed"
    assert conclusion_of(run).facts == ("policy kept; at least 2 of 3 replicas served",)


def test_a_slow_poll_breaks_no_minimum_and_the_line_says_what_was_seen():
    observed = across_a_gap(ran=13.5, created=10.0, exited=20.0, until=14.5)

    run = result(observed, UPDATE, budget="policy_violations=0,min_replicas=1")

    assert run.status == "passed"
    assert conclusion_of(run).facts == ("policy kept; at least 1 of 2 replicas served while the managers responded",)


def test_a_violation_is_the_cause_of_the_losses_in_its_outage(snapshot):
    run = result(scaled_during_the_first_start(), UPDATE, SCALE, lost=[3, *range(16, 23)])

    assert [(cause.code, cause.count) for cause in run.causes] == [("policy-broken", 7), ("all-replicas-stopped", 1)]
    assert run.audits.policy.services[0].violations[0].lost == 7
    assert run.explain() == snapshot


def counts_of(run):
    return [(cause.code, cause.count) for cause in run.causes]


def test_an_outage_without_polls_goes_to_the_violation_from_the_last_success_on():
    blind = {"blind": (14.0, 26.0)}
    tasks = (
        old("a1", 10.0, **blind),
        new("b1", 10.0, 11.0, 31.0, **blind),
        old("a2", 22.0, exit_seconds=9.0, **blind),
        new("b2", 22.0, 32.0, 36.0, **blind),
    )
    killed = Operation("leader n3 killed", 14.1, 38.0, is_fault=True, killed=("n3",))

    run = result(history(*tasks), UPDATE, killed, lost=[14, 15, *range(23, 31)], cause=Cause.NODE_DIED)

    assert counts_of(run) == [("policy-broken", 8), (Cause.NODE_DIED.code, 2)]


def test_an_outage_goes_to_the_violation_although_the_node_stops_the_task_much_later():
    """The node is out of touch with the new leader, which has withdrawn the old task at 20 s."""
    stopped = task("a1", (-60.0, "running"), (19.9, "running/shutdown"), (31.0, "shutdown/shutdown"), blind=(14, 20))
    given_up = task("b1", (10.0, "starting"), (28.0, "starting/shutdown"), (31.0, "shutdown/shutdown"))
    observed = history(
        stopped, given_up, new("b1'", 28.0, 32.0, 38.0), replicas=1, order="start-first", evicted={"b1": 28.0}
    )
    killed = Operation("leader n3 killed", 14.1, 39.0, is_fault=True, killed=("n3",))

    run = result(observed, UPDATE, killed, lost=range(30, 38), cause=Cause.NODE_DIED)

    assert counts_of(run) == [("policy-broken", 8)]


@pytest.mark.parametrize(("ran", "code"), [(30.0, "policy-broken"), (18.0, Cause.ALL_REPLICAS.code)])
def test_a_later_outage_goes_to_the_violation_unless_a_task_has_joined_since(ran, code):
    """Slot 2 skips the delay at 14 s, and the new task of slot 1 crashes at 22 s."""
    crash = (22.0, "failed/shutdown")
    second = new("b2", 14.0, 15.0, ran, *([crash] if ran < 22.0 else []))
    tasks = old("a1", 10.0), new("b1", 10.0, 11.0, 13.0, crash), old("a2", 14.0), second

    run = result(history(*tasks, delay_seconds=20.0), UPDATE, lost=range(22, 30))

    assert counts_of(run) == [(code, 8)]


@pytest.mark.parametrize("started", [11.0, 25.0])
def test_a_broken_stop_first_order_begins_no_outage_and_names_the_limit(started):
    tasks = old("a1", 10.0, exit_seconds=20.0), new("b1", 10.0, started, 27.0)

    run = result(history(*tasks, replicas=1), UPDATE, budget="policy_violations=0", lost=range(10, 27))

    assert counts_of(run) == [(Cause.ALL_REPLICAS.code, 17)]
    assert fix_of(run).startswith("Docker waits only 60 s for the old task of a stop-first update")


def fix_of(run):
    return next(problem.fix for problem in problems_of(run) if problem.code == "policy-broken")


def test_a_broken_start_first_order_gets_the_advice_for_its_disturbance():
    tasks = old("a1", 16.0), task("b1", (10.0, "starting"), (25.0, "running"))

    run = result(history(*tasks, replicas=1, order="start-first"), UPDATE, SCALE, budget="policy_violations=0")

    assert fix_of(run).startswith("Docker's swarm mode forgets")


@pytest.mark.parametrize(
    ("disturbances", "advice"),
    [
        ([], "until the monitor period has ended"),
        ([SCALE], "until the monitor period has ended"),
        ([Operation("leader n3 killed", 15.0, 30.0, is_fault=True)], "check the new tasks yourself"),
    ],
)
def test_a_missed_failure_action_says_how_to_roll_back(disturbances, advice):
    tasks = old("a1", 10.0), new("b1", 10.0, 11.0, None, (14.0, "failed/shutdown")), old("a2")
    observed = history(*tasks, revisions=[revision(20.0, "b", "completed")])

    fix = fix_of(result(observed, UPDATE, *disturbances, budget="policy_violations=0"))

    assert advice in fix
    assert "update to the old image" in fix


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


def test_the_violation_of_a_second_service_fails_the_budget():
    worker = dataclasses.replace(scaled_during_the_first_start(), service="worker", full_name="worker")

    run = result(in_batches(3, 1), UPDATE, budget="policy_violations=0", others=[worker])

    assert run.status == "over-budget"


@pytest.mark.parametrize(
    ("leaders", "is_named"), [(["n1"], False), (["n1", "", "n1"], False), (["n1", "", "n2"], True)]
)
def test_a_new_leader_is_named_only_if_there_was_one(leaders, is_named):
    kill = Operation("n4 killed", 15.9, 30.0, is_fault=True)
    run = result(scaled_during_the_first_start(), UPDATE, kill, budget="policy_violations=0")
    spans = tuple(LeaderSpan(node, start, start + 1) for start, node in enumerate(leaders))

    (problem,) = problems_of(dataclasses.replace(run, lanes=ClusterLanes(leaders=spans)))

    assert ("A new leader" in problem.fix) is is_named
    assert "more replicas" in problem.fix


@pytest.mark.parametrize(("lost", "is_named"), [((), True), (range(17, 20), False)])
def test_a_search_names_the_setting_for_a_violation_that_costs_no_request(lost, is_named):
    run = result(scaled_during_the_first_start(), UPDATE, SCALE, budget=STRICT_SEARCH, lost=lost)

    assert ("Without --swarm-search-fail-on=any" in problems_of(run)[0].fix) is is_named


def test_a_search_for_harm_lists_a_harmless_violation_once():
    def warnings(budget):
        return tolerated_faults(result(scaled_during_the_first_start(), UPDATE, SCALE, budget=budget))

    seeds = [HistoryOutcome(search="test", history=f"seed{n}", warnings=warnings(SEARCH_FOR_HARM)) for n in (1, 2)]

    _, line = summary_lines(seeds)
    assert line.startswith("  warning: the update policy of web was broken (parallelism)")
    assert line.endswith("in seed1, seed2")
    assert warnings(STRICT_SEARCH) == {}
