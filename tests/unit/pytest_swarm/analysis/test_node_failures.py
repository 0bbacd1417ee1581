"""A node that goes down, or a daemon that crashes, without an injected fault makes a run invalid."""

import math
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.node_failures import NodeDown, unplanned_failures, unplanned_restarts
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, evaluate
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.rollouts import books
from tests.unit.pytest_swarm.verdict.releases import crash


@pytest.mark.parametrize(
    ("operation", "is_planned"),
    [
        (Operation("update", 90, 110), False),
        (Operation("n2 killed", 90, math.inf, is_fault=True), True),
        (Operation("n2 killed", 85, 95, is_fault=True), True),
        (Operation("n2 killed", 10, 20, is_fault=True), False),
        (Operation("n2 killed", 101, 110, is_fault=True), False),
    ],
)
def test_only_a_recent_fault_explains_a_node_that_is_down(operation, is_planned):
    findings = unplanned_failures([NodeDown(100, "n2")], [operation])

    expected = [] if is_planned else [("node-went-down", "invalid", {"nodes": "n2"})]
    assert [(finding.code, finding.severity, finding.params) for finding in findings] == expected


def ended(daemon="dockerd", status=2):
    return {"n2": f"1970-01-01T00:01:40.123456789Z node: {daemon} ended with status {status}, restarting\n"}


@pytest.mark.parametrize(
    ("logs", "operations", "is_invalid"),
    [
        (ended(), [], True),
        (ended("swarmd", 137), [Operation("update", 90, 110)], True),
        (ended(), [Operation("engine of n2 killed", 99, math.inf, is_fault=True, disrupted=("n2",))], False),
        (ended(), [Operation("engine of n1 killed", 99, 101, is_fault=True, disrupted=("n1",))], True),
        (ended(), [Operation("engine of n2 killed", 10, 20, is_fault=True, disrupted=("n2",))], True),
        (ended(), [Operation("disk of n2 full", 90, 110, is_fault=True)], False),
        (ended("swarmd", 0), [], False),
        (ended("balancer", 1), [], False),
    ],
)
def test_only_a_fault_of_its_node_or_a_stop_signal_explains_the_end_of_a_daemon(logs, operations, is_invalid):
    assert [each.code for each in unplanned_restarts(logs, operations)] == ["engine-crashed"] * is_invalid


@pytest.mark.parametrize("change", [ChangeOutcome(), ChangeOutcome("the migration failed")])
def test_a_run_in_which_a_daemon_crashed_blames_no_service(change):
    ledger, operation = books(60, {30: "refused"})
    audits = Audits(services=crash("worker", "shop:2", "during the update", "KeyError"))
    observed = Observation(LoadSettings(), ledger, [operation], None, unplanned_restarts(ended(), []), audits=audits)

    run = evaluate(observed, MeasureConfig("test", Path(), Budget.parse("lost=0")), change)

    assert (run.status, [problem.code for problem in problems_of(run)]) == ("invalid", ["engine-crashed"])
    assert "dockerd on n2 crashed" in run.verdict()
    assert "worker" not in run.explain()
