"""What a fault or a drain causes is never blamed on the release."""

import dataclasses
import math

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.observers.timeline import state_at
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdict.releases import of_one_service


def kill(site, seconds=math.inf):
    began = site.advance()
    site.cluster.operations.append(Operation("n2 killed", began, began + seconds, is_fault=True, killed=("n2",)))


def fails_on_new(state, *_):
    return 500 if state is State.NEW else 200


def test_a_state_is_not_swept_during_a_fault(stack):
    site = stack(fails_on_new)
    site.release(in_update=lambda: kill(site))

    assert (site.problems, site.rollout) == ([], "partly tested")
    assert site.audit.untested[State.NEW] == 'the fault "n2 killed" was in progress; end it first'


def test_a_control_under_a_fault_would_excuse_any_failure_so_nothing_is_swept(stack):
    site = stack()
    kill(site)
    site.release()

    assert "n2 killed" in site.audit.not_swept
    assert site.rollout == "partly tested"


@pytest.mark.parametrize(("name", "is_fault"), [("n2 killed", True), ("drain n2", False)])
def test_a_sweep_that_another_thread_disturbs_is_discarded(stack, name, is_fault):
    def respond(state, *_):
        if state is State.MIGRATED and not site.cluster.operations_in_progress:
            site.cluster.operations_in_progress.append(Operation(name, site.advance(), math.inf, is_fault=is_fault))
        return 500 if site.cluster.operations_in_progress else 200

    site = stack(respond, jobs=lambda state: ["finished" if state is State.OLD else "failed"])
    site.release()

    assert (site.problems, site.audit.suspects, site.rollout) == ([], (), "partly tested")
    assert site.audit.untested[State.MIGRATED].endswith("overlapped the sweep")


def test_after_a_fault_the_sweep_waits_and_its_pass_counts(stack):
    def respond(*_):
        faults = [operation for operation in site.cluster.operations if operation.is_fault]
        return 500 if faults and site.time < faults[0].finished + 14 else 200

    site = stack(respond)
    site.release(in_update=lambda: kill(site, 1.0))

    assert (site.problems, site.audit.untested) == ([], {})
    assert site.grid()["Agent.list"] == (" ".join(["passed"] * 5), "")
    assert site.audit.limits == ('logs and jobs were not judged during the update, because of the fault "n2 killed"',)
    assert site.rollout == "partly tested"


def test_a_failure_after_a_fault_proves_nothing_and_is_no_pass(stack):
    site = stack(fails_on_new)
    site.release(in_update=lambda: kill(site, 1.0))

    assert (site.messages, site.rollout) == ([], "unproven")
    assert site.audit.interruption.startswith('GET /list returns 500, which may be an effect of the fault "n2 killed"')


def test_a_failure_from_before_the_fault_still_counts(stack):
    site = stack(lambda state, path, _: 500 if state is not State.OLD and path == "/list" else 200)
    site.release(in_update=lambda: kill(site, 1.0))

    assert site.rollout == "unsafe"
    assert State.NEW in site.audit.problems[0].states


def test_a_job_that_dies_with_its_node_is_no_problem_of_the_release(stack):
    site = stack(cut_by_update=1)
    site.cluster.operations.append(Operation("n2 killed", 0.0, 1.0, is_fault=True))
    assert site.release().rollout == "unsafe"

    site = stack(cut_by_update=1)
    site.release(in_update=lambda: site.cluster.operations.append(drain_until(site.advance())))
    assert site.problems == []


def drain_until(moment):
    return Operation("drain n2", moment - 0.5, moment)


def test_the_losses_of_a_fault_belong_to_no_step(stack):
    result = stack().release().result
    lost = dataclasses.replace(result.ledger.entries[0], request_class="refused")
    ledger = dataclasses.replace(result.ledger, entries=(lost, *result.ledger.entries[1:]))

    def steps_of(cause):
        causes = (proofs.found(cause, 1, (), "", losses=[lost]),)
        (problem,) = problems_of(dataclasses.replace(result, ledger=ledger, inferred=causes))
        return problem.affects

    assert steps_of(Cause.NODE_DIED) == ()
    assert steps_of(Cause.ONE_REPLICA) == ("rollout",)


@pytest.mark.parametrize(("moment", "state"), [(5, State.NEW), (15, None), (30, None), (40, State.NEW)])
def test_the_time_of_a_drain_and_of_its_recovery_belongs_to_no_state(moment, state):
    assert state_at(moment, [Operation("update", 0, 1), Operation("drain n2", 10, 20)]) is state


@pytest.mark.parametrize(("offset", "rollout"), [(0.0, "partly tested"), (100.0, "safe")])
def test_without_sweeps_a_fault_hides_only_the_step_that_it_overlaps(stack, offset, rollout):
    result = stack().release().result
    began = result.operations[-1].started + offset
    operations = (*result.operations, Operation("n2 killed", began, began + 1, is_fault=True))
    unswept = dataclasses.replace(result, operations=operations, audits=structs.replace(result.audits, sweeps=None))

    conclusion, _ = verdict_of(of_one_service(unswept), KEYWORDS)

    assert conclusion.safety["rollout"] == rollout
