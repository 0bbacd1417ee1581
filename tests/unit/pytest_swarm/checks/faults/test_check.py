"""The check passes a load's faults, tasks and policies to the rules, and judges the recovery afterwards."""

import dataclasses

import pytest

from pytest_swarm.analysis.audits.faults import Discrepancy, RecoveryAspect, RecoveryAudit
from pytest_swarm.analysis.budget import ANY, Budget
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.checks.faults.check import FaultsCheck, add_recovery
from pytest_swarm.measure.result import Observation
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.checks.budgets import SEARCH_FOR_HARM
from tests.unit.pytest_swarm.measure.scripted_load import BEGAN, HEALTHCHECK, ScriptedLoad
from tests.unit.pytest_swarm.rollouts import books, load_run


@pytest.fixture
def load(tmp_path, monkeypatch):
    return ScriptedLoad(tmp_path, monkeypatch, "unexpected_losses=0")


def counts(result):
    audit = result.audits.expected_losses
    return audit and (audit.expected, audit.unexpected)


def isolate(load, node):
    load.operate(OperationKind.FAULT, 10, 13, subject=f"{node} isolated", disrupted=(node,))


@pytest.mark.parametrize(("node", "reason"), [("n1", "entry-node"), ("n2", "task-node")])
def test_a_fault_explains_only_the_losses_during_it(load, node, reason):
    load.lose(2, 11, 12)

    result = load.measure(lambda: isolate(load, node))

    assert counts(result) == ({reason: 2}, 1)
    assert sum(problem.lost for problem in problems_of(result) if not problem.is_allowed) == 1


@pytest.mark.parametrize(
    ("lost", "has_fault", "expected"), [([11], True, ({"entry-node": 1}, 0)), ([11], False, None), ([], True, ({}, 0))]
)
def test_without_the_key_losses_are_divided_only_beside_a_fault(load, lost, has_fault, expected):
    load.budget = Budget.parse("lost=0")
    load.lose(*lost)

    assert counts(load.measure(lambda: has_fault and isolate(load, "n1"))) == expected


@pytest.mark.parametrize(("lost", "broken"), [([11], []), ([2, 11], ["unexpected_losses"])])
def test_by_default_only_the_losses_that_a_fault_does_not_explain_fail(load, lost, broken):
    load.budget = Budget()
    load.lose(*lost)

    assert [verdict.key for verdict in load.measure(lambda: isolate(load, "n1")).broken] == broken


def stop_all_beside_a_fault(load):
    """Without the fault, an accepted downtime would take its losses out of the ledger before this check."""
    load.update(stops=(5, 5), starts=(9, 9))
    load.operate(OperationKind.FAULT, 4, 10, subject="n3 isolated", disrupted=("n3",))


@pytest.mark.parametrize(
    ("parallelism", "budget", "expected"),
    [
        pytest.param(2, "downtime.shop=10s", ({"no-replicas": 2}, 0), id="accepted"),
        pytest.param(2, "unexpected_losses=0", ({}, 2), id="no downtime"),
        pytest.param(2, "downtime.shop=1s", ({}, 2), id="a shorter downtime"),
        pytest.param(2, "downtime.db=10s", ({}, 2), id="another service"),
        pytest.param(1, "downtime.shop=10s", ({}, 2), id="against the policy"),
    ],
)
def test_an_outage_is_expected_only_within_the_policy_and_an_accepted_downtime(load, parallelism, budget, expected):
    load.budget = Budget.parse(budget)
    load.spec["UpdateConfig"]["Parallelism"] = parallelism
    load.lose(7, 8, fate="refused")

    assert counts(load.measure(lambda: stop_all_beside_a_fault(load))) == expected


@pytest.mark.parametrize(("budget", "status"), [("p99=2s", "over-budget"), ("downtime.shop=10s", "passed")])
def test_a_search_fails_for_an_outage_unless_it_accepts_the_downtime(load, budget, status):
    load.budget = Budget.parse(budget).over(SEARCH_FOR_HARM)
    load.spec["UpdateConfig"]["Parallelism"] = 2
    load.lose(7, 8, fate="refused")

    assert load.measure(lambda: load.update(stops=(5, 5), starts=(9, 9))).status == status


def test_an_allowed_outage_does_not_excuse_a_request_that_a_stop_has_cut(load):
    load.budget = SEARCH_FOR_HARM.with_defaults({"downtime.shop": ANY})  # as in a history of `bench`
    load.spec["UpdateConfig"]["Parallelism"] = 2
    load.lose(4, fate="closed-early", finished=BEGAN + 5, finished_monotonic=1, sent=BEGAN + 4)
    load.lose(7, fate="refused")

    assert counts(load.measure(lambda: load.update(stops=(5, 5), starts=(9, 9)))) == ({"no-replicas": 1}, 1)


def test_a_policy_that_keeps_a_replica_allows_no_outage(load):
    def change():
        load.update(stops=(2, 6), starts=(4, 8))
        load.end_tasks(21, "shutdown", "new1", "new2")

    load.lose(23, fate="refused")

    assert counts(load.measure(change)) == ({}, 1)


@pytest.mark.parametrize("state", ["failed", "complete"])
def test_a_crash_explains_the_losses_since_its_node_saw_it(load, state):
    load.lose(2, 8)

    assert counts(load.measure(lambda: load.end_tasks(20, state, "old1", reported=9))) == ({"crash": 1}, 1)


@pytest.mark.parametrize(("killed", "code"), [("old1", "task-killed"), ("", "service-failure")])
def test_a_task_that_the_test_kills_without_waiting_has_not_failed_by_itself(load, killed, code):
    def change():
        load.operate(OperationKind.FAULT, 8, 8, subject="task of shop killed", killed_task=killed)
        load.end_tasks(10, "failed", "old1")

    load.budget = Budget.parse("lost=0")
    load.lose(9)

    assert [problem.code for problem in problems_of(load.measure(change))] == [code]


@pytest.mark.parametrize(("lost", "codes"), [([11], []), ([2, 11], ["unknown", "all-replicas-stopped"])])
def test_a_cause_behind_expected_losses_goes_with_them(load, lost, codes):
    load.lose(*lost)
    result = load.measure(lambda: isolate(load, "n1"))
    behind = proofs.found(Cause.ALL_REPLICAS, 0, (), "")
    at_caller = proofs.found(Cause.UNEXPLAINED, len(lost), (), "", losses=result.ledger.losses, hidden=(behind,))

    assert [problem.code for problem in problems_of(dataclasses.replace(result, inferred=(at_caller,)))] == codes


@pytest.mark.parametrize(("nodes", "expected"), [(("n1", "n2"), ({}, 1)), (("n2",), ({"task-node": 1}, 0))])
def test_a_lost_node_does_not_excuse_replicas_that_were_pinned_to_it(load, nodes, expected):
    def change():
        load.operate(OperationKind.FAULT, 10, 13, subject="n2 killed", disrupted=("n2",), killed=("n2",))
        load.end_tasks(12, "shutdown", "old1", "old2")

    load.nodes = nodes
    load.placement = {1: "n2", 2: "n2"}
    load.spec["TaskTemplate"]["Placement"] = {"Constraints": ["node.hostname == n2"]}
    load.lose(11)

    result = load.measure(change)

    assert counts(result) == expected
    outages = [
        (each.service, each.node, each.disturbance, each.until) for each in result.audits.expected_losses.outages
    ]
    assert outages == [("shop", "n2", "n2 killed", BEGAN + 24.5)] * expected[1]


@pytest.mark.parametrize(
    ("budget", "count", "verdicts"),
    [
        (Budget.parse("unrecovered=1"), 2, [(1, 2)]),
        (Budget.parse("unrecovered=1"), None, [(1, 0)]),
        (Budget(), 1, [(0, 1)]),
        (Budget(), 0, []),
        (Budget.parse("lost=0"), 1, [(0, 1)]),
        (Budget.parse("unrecovered=any"), 1, []),
    ],
)
def test_the_recovery_is_judged_by_a_named_limit_or_an_exceeded_default(budget, count, verdicts):
    discrepancy = Discrepancy(aspect=RecoveryAspect.DNS, message="")
    audit = None if count is None else RecoveryAudit(seconds=1, discrepancies=(discrepancy,) * count)
    run = load_run(books(10)[0], [])
    run = dataclasses.replace(run, config=dataclasses.replace(run.config, budget=budget))

    result = add_recovery(run, audit)

    earlier, *added = result.verdicts
    assert [(each.key, each.allowed, each.seen) for each in added] == [("unrecovered", *each) for each in verdicts]
    assert (earlier.key, result.audits.recovery) == ("lost", audit)


@pytest.mark.parametrize(("defers", "deferred"), [(True, ("abandoned", "unrecovered")), (False, ("abandoned",))])
def test_only_a_front_end_that_checks_the_recovery_defers_its_key(defers, deferred):
    observed = Observation(LoadSettings(), books(10)[0], (), None, deferred_keys=("abandoned",))
    check = FaultsCheck(defers_recovery=True) if defers else FaultsCheck()

    assert check.before_verdict(observed, None).deferred_keys == deferred


def test_errors_after_the_fault_of_a_node_are_not_blamed_on_a_version(load):
    def change():
        load.update(stops=(2, 22), starts=(4, 23), healthcheck=HEALTHCHECK)
        isolate(load, "n2")

    load.lose(*range(18, 22), fate="http-error")

    (problem,) = problems_of(load.measure(change))

    assert problem.code == "unknown"
    assert '"n2 isolated" had ended 5 s before the first of these losses' in str(problem.evidence)
