"""Which task replaced which, when, and under which policies."""

import dataclasses
import math

import pytest

from pytest_swarm.checks.policy.history import around
from pytest_swarm.checks.policy.moments import Moment
from pytest_swarm.checks.policy.replacements import updates_of
from pytest_swarm.checks.policy.tasks import lives_by_slot
from tests.unit.pytest_swarm.checks.policy.histories import POLICY, history, new, old, revision, task

SECOND = revision(14.0, "c", request="second")
WITHDRAWN = (14.0, "starting/shutdown")
FAILED = (13.0, "failed/shutdown")


def updates_in(observed, **fields):
    observed = dataclasses.replace(observed, **fields)
    return [update for tasks in lives_by_slot(observed, ()) for update in updates_of(observed, tasks)]


REPLACEMENTS = {
    "start first": ([old("a1", 20.0), new("b1", 10.0, 11.0, 20.0)], [("b1", "b1", 11.0, 20.0)]),
    "rejected": ([old("a1"), task("b1", (10.0, "assigned"), (12.0, "rejected/shutdown"))], [("b1", "b1", 12.0, 12.0)]),
    "restarted": ([old("a1"), new("b1", 10.0, 11.0, None, FAILED), new("b1'", 13.0, 14.0)], [("b1", "b1", 11.0, 13.0)]),
    "another version after a failure": (
        [old("a1"), new("b1", 10.0, 11.0, None, FAILED), new("c1", 14.0, 15.0)],
        [("b1", "b1", 11.0, 13.0), ("c1", "c1", 15.0, math.inf)],
    ),
    "superseded twice": (
        [
            old("a1"),
            new("b1", 10.0, 11.0, None, WITHDRAWN),
            new("c1", 14.0, 15.0, None, (18.0, "starting/shutdown")),
            new("d1", 18.0, 19.0, 25.0),
        ],
        [("b1", "d1", 11.0, 25.0)],
    ),
    "superseded when the old task leaves": (
        [old("a1", 14.0), task("b1", (10.0, "ready/ready"), (14.0, "ready/shutdown")), new("c1", 14.0, 15.0, 25.0)],
        [("b1", "c1", 14.0, 25.0)],
    ),
    "superseded before it started": (
        [old("a1", 18.0), task("b1", (10.0, "ready/ready"), (20.0, "ready/shutdown")), new("c1", 14.0, 15.0, 25.0)],
        [("b1", "c1", 15.0, 25.0)],
    ),
    "replaced after it ran": (
        [old("a1", 10.0), new("b1", 10.0, 11.0, 12.0, (14.0, "running/shutdown")), new("c1", 14.0, 15.0, 25.0)],
        [("b1", "b1", 10.0, 12.0), ("c1", "c1", 14.0, 25.0)],
    ),
    "withdrawn as it starts": ([old("a1"), task("b1", (10.0, "assigned"), WITHDRAWN)], []),
    "a rejected task takes no slot over": (
        [old("a1", 14.0), task("b1", (10.0, "assigned"), (14.0, "rejected/shutdown")), new("c1", 14.0, 15.0, 25.0)],
        [("b1", "b1", 14.0, 14.0), ("c1", "c1", 14.0, 25.0)],
    ),
    "the slot was empty": ([old("a1", 5.0), new("b1", 10.0, 11.0, 20.0)], []),
    "the old task crashed first": ([task("a1", (-60.0, "running"), (11.0, "failed")), new("b1", 10.0, 11.0)], []),
}


@pytest.mark.parametrize(("tasks", "expected"), REPLACEMENTS.values(), ids=REPLACEMENTS)
def test_a_replacement_has_its_first_and_last_new_task_and_its_period(tasks, expected):
    updates = updates_in(history(*tasks, revisions=[SECOND]))

    assert [(each.new.id, each.last.id, each.began.latest, each.ended.latest) for each in updates] == expected


@pytest.mark.parametrize(
    ("state", "request_id", "count"), [("completed", "second", 1), ("completed", "first", 0), ("", "second", 0)]
)
def test_only_an_update_replaces_a_task_with_its_own_version_even_between_two_polls(state, request_id, count):
    revisions = [revision(12.0, "b", "completed"), revision(20.0, "b", state, request_id)]

    assert len(updates_in(history(old("b1", 20.0), new("b1'", 20.0, 21.0), revisions=revisions))) == count


def test_a_readiness_timeout_ends_a_replacement():
    (update,) = updates_in(history(old("a1"), new("b1", 10.0, 11.0)), timed_out={"b1": Moment(19.8, 20.0)})

    assert update.ended.latest == 20.0


def test_without_polls_the_withdrawal_lies_between_the_creation_and_the_exit():
    blind = (12.0, 30.0)

    (update,) = updates_in(history(old("a1", 16.0, exit_seconds=4.0, blind=blind), new("b1", 15.0, 21.0, blind=blind)))

    assert update.old.withdrawn == Moment(15.0, 20.0)


@pytest.mark.parametrize(("began", "replaced_by"), [(10.0, ["b1", "c1"]), (13.0, ["c1"])])
def test_a_replacement_from_before_the_load_does_not_count(began, replaced_by):
    tasks, _ = REPLACEMENTS["replaced after it ran"]

    assert [update.new.id for update in updates_in(history(*tasks, revisions=[SECOND]), began=began)] == replaced_by


def test_replacements_by_an_unknown_version_are_counted_and_hide_no_other():
    unknown = new("x1", 10.0, 11.0, 12.0, (14.0, "running/shutdown"))
    tasks = old("a1", 10.0), unknown, new("b1", 14.0, 15.0), old("a2", 10.0), new("x2", 10.0, 11.0)

    found = [(update.new.id, len(update.new.origin)) for update in updates_in(history(*tasks))]

    assert found == [("x1", 0), ("b1", 1), ("x2", 0)]


@pytest.mark.parametrize(("before", "after", "limit"), [(1, 2, 2), (3, 2, 3), (0, 2, 0)])
def test_a_replacement_may_follow_the_more_lenient_of_two_policies(before, after, limit):
    changed = revision(20.0, "b", request="changed", parallelism=after)

    (update,) = updates_in(history(old("a1", 20.0), new("b1", 20.0, 21.0), revisions=[changed], parallelism=before))

    assert update.parallelism == limit


def test_a_replacement_does_not_follow_the_policy_of_a_paused_update():
    revisions = [revision(15.0, "b", "paused", parallelism=3), revision(20.0, "b", request="resumed")]

    (update,) = updates_in(history(old("a1", 20.0), new("b1", 20.0, 21.0), revisions=revisions))

    assert update.parallelism == 1


def test_a_replacement_may_follow_a_policy_that_no_poll_has_shown():
    unseen = (dataclasses.replace(POLICY, parallelism=3),)
    third = dataclasses.replace(SECOND, spec="third", previous_version="b", previous_policies=unseen)

    (update,) = updates_in(history(old("a1", 14.0), new("b1", 14.0, 15.0), revisions=[third]))

    assert (update.revision.version, update.parallelism) == ("b", 3)


def test_a_replacement_that_began_before_any_poll_showed_its_update_has_that_update_s_policy():
    blind = (4.0, 10.0)

    (update,) = updates_in(history(old("a1", 5.0, blind=blind), new("b1", 5.0, 6.0, 7.0, blind=blind), parallelism=2))

    assert update.began.latest < update.revision.time
    assert update.parallelism == 2


@pytest.mark.parametrize("time", [-1.0, 5.0])
def test_the_first_revision_applies_until_the_second(time):
    first, second = history().revisions

    assert around([first, second], time) == [first]
