"""A failure names what the test has disturbed, instead of blaming the version."""

import dataclasses

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.faults import ExpectedLossesAudit, NodeOutage
from pytest_swarm.analysis.audits.release.task_failures import FailedTask, judge_failures
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.faults.problems import FaultsExplainer
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.rollouts import STARTED
from tests.unit.pytest_swarm.verdict.releases import crash, release

FAILED = Operation.of(OperationKind.UPDATE, STARTED + 15, STARTED + 25, has_failed=True)


@pytest.mark.parametrize(("drained", "title"), [(20, 'The update failed after "drain n4"'), (5, "The update failed")])
def test_an_update_that_fails_during_a_drain_does_not_blame_its_version(drained, title):
    drain = Operation.of(OperationKind.DRAIN, STARTED + drained, STARTED + drained, subject="n4")

    (problem,) = problems_of(release(operations=(drain, FAILED), failure="the update was rolled back"))

    assert (problem.code, problem.title) == ("update-incomplete", title)
    assert ("Repeat the update without that step" in problem.fix) is (drained == 20)


def test_a_crash_names_the_service_that_had_no_node():
    audit = crash("web", "shop:1", "during the update", "OperationalError: connection refused")
    audit = structs.replace(audit, failures=(structs.replace(audit.failures[0], while_down=("db",)),))

    (problem,) = problems_of(release(Audits(services=audit)))

    assert problem.title == "The service web crashed while db had no task"
    assert "retry its connections to db" in problem.fix


@pytest.mark.parametrize(("confined_by", "code"), [("", "drained-out"), ("the volume data", "cannot-move")])
def test_a_crash_belongs_to_the_drain_of_the_only_database(confined_by, code):
    audit = crash("web", "shop:1", "during the update", "OperationalError: connection refused")
    audit = structs.replace(audit, failures=(structs.replace(audit.failures[0], while_down=("db",)),))
    times = {"since": STARTED + 16, "until": STARTED + 21}
    outage = NodeOutage(service="db", node="n3", replicas=1, confined_by=confined_by, disturbance="drain n3", **times)
    losses = ExpectedLossesAudit(expected={}, unexpected=40, outages=(outage,))
    run = release(Audits(services=audit, expected_losses=losses), (Cause.OWN_FAILURE, range(160, 200)))
    run = dataclasses.replace(run, config=dataclasses.replace(run.config, explainers=(FaultsExplainer(),)))

    (problem,) = problems_of(run)

    assert (problem.code, problem.lost) == (code, 40)
    assert problem.title.startswith("The service db ")
    assert any("old web crashed" in each.text for each in problem.evidence)


@pytest.mark.parametrize(("while_down", "count"), [(("db",), 0), ((), 1)])
def test_a_fault_excuses_a_crash_until_the_service_of_its_node_is_back(while_down, count):
    kill = Operation.of(OperationKind.FAULT, 10, 20, subject="n3 killed")
    failed = FailedTask("web", "shop:1", 50, "crashed", "exit code 1", while_down=while_down)

    assert len(judge_failures([failed], 0, [kill])[0]) == count
