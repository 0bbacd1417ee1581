"""Where the count of an update's failures begins and ends, and which action it led to."""

import math

import pytest

from pytest_swarm.checks.policy.attempts import attempts_of
from pytest_swarm.checks.policy.evidence import TaskEvidence
from pytest_swarm.checks.policy.tasks import lives_by_slot
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, revision

PAUSED = revision(22.0, "b", "paused")


def attempts_with(*revisions):
    """The update begins at 10 s, and its first task fails at 20 s."""
    observed = history(old("a1", 10.0), new("b1", 10.0, 11.0, None, (20.0, "failed/shutdown")), revisions=revisions)
    return list(attempts_of(TaskEvidence(observed, (), lives_by_slot(observed, ()), ())))


@pytest.mark.parametrize(
    ("revisions", "periods"),
    [
        ([revision(16.0, "b", request="scaled")], [(10.0, math.inf)]),
        ([revision(16.0, "c", request="second")], [(10.0, 16.0), (16.0, math.inf)]),
        ([revision(20.0, "b", request="resumed")], [(10.0, 20.0), (20.0, math.inf)]),
        ([PAUSED, revision(30.0, "b", "", "labelled")], [(10.0, 30.0)]),
        ([PAUSED, revision(30.0, "b", "paused")], [(10.0, math.inf)]),
        ([revision(22.0, "b", "completed"), revision(30.0, "b", request="moved")], [(10.0, 30.0), (30.0, math.inf)]),
    ],
    ids=["scaled", "superseded", "resumed between polls", "changed while paused", "still paused", "updated again"],
)
def test_an_attempt_lasts_until_a_client_resumes_it_or_another_update_begins(revisions, periods):
    assert [(attempt.began, attempt.until) for attempt in attempts_with(*revisions)] == periods


@pytest.mark.parametrize(
    ("following", "actions"),
    [
        (PAUSED, [(10.0, 22.0)]),
        (revision(22.0, "a", "rollback_started", "back", is_automatic=True), [(10.0, 22.0), None]),
        (revision(22.0, "a", "rollback_started", "back"), [None, None]),
        (revision(22.0, "c", "paused", "second"), [None, (22.0, 22.0)]),
    ],
    ids=["pause", "automatic rollback", "a client's rollback", "paused at once"],
)
def test_the_action_is_a_pause_or_an_automatic_rollback(following, actions):
    found = [attempt.action for attempt in attempts_with(following)]

    assert [action and (action.before.time, action.reported.time) for action in found] == actions


@pytest.mark.parametrize(("version", "is_return"), [("a", True), ("c", False)])
def test_an_attempt_knows_whether_the_service_had_its_version_before(version, is_return):
    assert attempts_with(revision(30.0, version, request="second"))[-1].is_return is is_return
