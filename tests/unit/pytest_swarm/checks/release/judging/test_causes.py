"""The first failing state, and how it fails, decide which fix the verdict advises."""

import itertools

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject, Visitor, Weight, failure
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.audits.release.skew import SkewAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.skew_views import with_failures
from pytest_swarm.checks.release.judging.views import audit_from

TEST = Subject(Aspect.TEST, "test_job", visitor=Visitor.SUITE)
OLD_READ = Subject(Aspect.STATUS, "GET /", visitor=Visitor.EARLIER_URL)
WORKER = Subject(Aspect.LOG, "worker", is_worker=True)


def response(status, **fields):
    return Example(f"returns {status}", "GET /", status, **fields)


def fails(label, example, subject=TEST):
    return failure(Combination(label).state, subject, "fails", example, Weight.PROOF)


def attempts(*labels):
    return [Row(Combination(label).state, TEST, attempts=1) for label in labels]


def problems_of_skew(rows):
    replay = ReplayAudit(old="1", new="2", combinations=[], routes=[], failures=[], excluded=[])
    skew, _ = with_failures(SkewAudit(old="1", new="2", methods=()), replay, judge(rows))
    return skew.problems


@pytest.mark.parametrize(
    ("example", "passing", "cause"),
    [
        (response(500), [], SkewCause.MIGRATION),
        (response(500), ["old-restarted"], SkewCause.CACHED_SCHEMA),
        (response(302), [], SkewCause.SCHEMA_REFUSED),
        (response(302), ["old-restarted"], SkewCause.SCHEMA_REFUSED),
        (response(302, is_denied=True), [], SkewCause.MIGRATION),
    ],
)
def test_a_failure_of_the_old_version_after_the_migration(example, passing, cause):
    (problem,) = problems_of_skew([fails("old", example), *attempts(*passing)])

    assert problem.message is cause


def test_a_failure_that_the_new_tasks_of_a_rollback_have_too_is_no_cached_schema():
    rows = [fails("old", response(500)), *attempts("old-restarted"), fails("rolled-back", response(500))]

    assert [problem.message for problem in problems_of_skew(rows)] == [SkewCause.MIGRATION]


@pytest.mark.parametrize(
    ("example", "subject", "cause"),
    [
        (response(500), TEST, SkewCause.NEW_VERSION),
        (response(422), TEST, SkewCause.CHANGED_REQUEST),
        (Example(), TEST, SkewCause.CHANGED_RESPONSE),
        (response(401, is_denied=True, is_login=True), TEST, SkewCause.OLD_PASSWORDS),
        (response(401, version="new", is_denied=True), OLD_READ, SkewCause.OLD_SESSIONS),
        (response(500, version="new", is_foreign=True), TEST, SkewCause.CRASHING_REQUEST),
        (response(404, version="new", is_unknown_address=True), TEST, SkewCause.ADDRESS),
    ],
)
def test_a_failure_of_the_new_version_alone(example, subject, cause):
    (problem,) = problems_of_skew([fails("new", example, subject)])

    assert problem.message is cause


@pytest.mark.parametrize(
    ("labels", "logger", "cause", "outlasts_rollback"),
    [
        ("new updated old-web", "old", "services", True),
        ("new", None, "services", True),
        ("old-web", "new", "services", False),
        ("both-workers old-web", "new", "services", False),
        ("both-workers updated old-web rolled-back", None, "workers", False),
        ("old-writes alternating-old updated", None, "old-data", False),
        ("new-writes updated", None, "new-data", True),
    ],
)
def test_later_combinations_inherit_the_damage(labels, logger, cause, outlasts_rollback):
    failing = labels.split()
    rows = [*attempts(*Combination), *(fails(label, Example()) for label in failing)]
    if logger:
        rows.append(fails(failing[0], Example("TypeError", version=logger), WORKER))

    (problem,) = problems_of_skew(rows)

    assert (problem.cause, problem.outlasts_rollback) == (cause, outlasts_rollback)


SHARED = (State.MIGRATED, State.OLD_WORKERS, State.NEW, State.OLD_WEB, State.ROLLED_BACK)
"""The states of both schedules, in the order of `skew`."""
IN_THE_SWEEPS = (State.MIGRATED, State.NEW, State.ROLLED_BACK, State.OLD_WORKERS, State.OLD_WEB)
PATTERNS = [{*states} for count in range(1, 6) for states in itertools.combinations(SHARED, count)]


def rows_in(order, failing):
    subject = Subject(Aspect.STATUS, "GET /", "Agent.list", Visitor.NEW)
    for state in (State.OLD, *order):
        yield Row(state, subject, attempts=5, failures=5 * (state in failing), symptom="500", example=response(500))


@pytest.mark.parametrize("failing", PATTERNS, ids=lambda states: "+".join(sorted(states)))
def test_the_same_failing_states_have_the_same_cause_in_both_schedules(failing):
    (swept,) = audit_from(judge(list(rows_in(IN_THE_SWEEPS, failing)))).problems
    (rerun,) = problems_of_skew(list(rows_in(SHARED, failing)))

    if failing - {State.OLD_WEB} == {State.OLD_WORKERS, State.ROLLED_BACK}:
        # These are two faults, and each schedule names the one that it meets first.
        assert (swept.cause, rerun.cause) == ("new-data", "services")
    else:
        assert swept.message is rerun.message


@pytest.mark.parametrize(("has_rollback", "cause"), [(True, "services"), (False, "new-data")])
def test_the_old_web_service_fails_by_the_new_workers_if_it_has_passed_on_the_new_data(has_rollback, cause):
    order = [state for state in IN_THE_SWEEPS if has_rollback or state is not State.ROLLED_BACK]

    assert [each.cause for each in audit_from(judge(list(rows_in(order, {State.OLD_WEB})))).problems] == [cause]
