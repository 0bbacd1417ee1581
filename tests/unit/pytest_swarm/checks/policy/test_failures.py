"""The action happens exactly when the failures call for it."""

import dataclasses

import pytest

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.checker import check_history
from pytest_swarm.checks.policy.moments import Moment
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, revision, task

FAILED = old("a1", 10.0), new("b1", 10.0, 11.0, None, (20.0, "failed/shutdown"))
ROLLBACK = {"failure_action": "rollback"}


def messages(observed, *operations, **fields):
    policy = check_history(dataclasses.replace(observed, **fields), operations)
    return [*(violation.message for violation in policy.violations), *policy.untested]


@pytest.mark.parametrize(
    ("version", "state", "time", "wrong"),
    [
        ("a", "rollback_started", 20.2, None),
        ("a", "rollback_started", 24.0, "the swarm reported the state updating after a failure"),
        ("b", "rollback_started", 20.2, "the swarm rolled back to the version that had failed"),
        ("b", "paused", 20.2, "the swarm reported the state paused after a failure"),
    ],
)
def test_a_failure_is_rolled_back_at_once_to_another_version(version, state, time, wrong):
    action = revision(time, version, state, "back", is_automatic=state != "paused", **ROLLBACK)

    found = messages(history(*FAILED, old("a2"), revisions=[action], **ROLLBACK))

    assert found == ([f"failure_action is rollback, but {wrong}"] if wrong else [])


def test_the_time_without_a_manager_does_not_make_an_action_late():
    paused = dataclasses.replace(revision(40.0, "b", "paused"), unseen_seconds=19.9)

    assert messages(history(*FAILED, old("a2"), revisions=[paused])) == []


def test_a_change_that_erases_the_status_does_not_end_the_monitor_period():
    crashed = new("b1", 10.0, 11.0, 12.0, (30.0, "failed/shutdown"))
    labelled = revision(14.0, "b", "", "labelled", replicas=1, monitor_seconds=60.0)

    found = messages(history(old("a1", 10.0), crashed, revisions=[labelled], replicas=1, monitor_seconds=60.0))

    assert found == ["failure_action is pause, but the swarm reported no update after a failure"]


@pytest.mark.parametrize(("ratio", "is_kept"), [(0.2, True), (0.25, False)])
def test_a_pause_needs_more_failures_than_the_ratio(ratio, is_kept):
    settings = {"replicas": 4, "max_failure_ratio": ratio}
    paused = revision(20.0, "b", "paused", **settings)

    found = messages(history(*FAILED, old("a2"), old("a3"), old("a4"), revisions=[paused], **settings))

    wrong = "max_failure_ratio is 0.25, but the swarm reported the state paused after 1 failure in 4 slots"
    assert found == ([] if is_kept else [wrong])


def test_only_swarmd_counts_the_slot_that_it_keeps():
    paused = revision(20.0, "b", "paused", max_failure_ratio=0.5)
    observed = history(*FAILED, old("a2"), revisions=[paused], max_failure_ratio=0.5)

    assert (len(messages(observed)), messages(observed, is_swarmd=True)) == (1, [])


def test_only_swarmd_must_count_a_task_that_a_scaling_has_added():
    added = new("b3", 12.0, 13.0, None, (20.0, "failed/shutdown"))
    observed = history(old("a1", 10.0), new("b1", 10.0, 11.0), old("a2"), added)

    assert (messages(observed), len(messages(observed, is_swarmd=True))) == ([], 1)


def test_a_task_that_is_not_ready_in_time_has_failed():
    observed = history(old("a1", 10.0), new("b1", 10.0, 11.0), old("a2"))

    found = messages(observed, is_swarmd=True, timed_out={"b1": Moment(20.8, 21.0)})

    assert found == ["failure_action is pause, but the swarm reported the state updating after a failure"]


def test_a_failure_that_swarmd_may_not_have_seen_is_untested():
    fault = Operation("swarmd of n1 killed", 15.0, 19.0, is_fault=True)

    assert messages(history(*FAILED, old("a2")), fault, is_swarmd=True) == ["failure_action"]


def test_a_slow_pull_in_the_batch_of_the_failure_is_no_violation():
    settings = {"order": "start-first", "parallelism": 2}
    tasks = new("b1", 10.0, 11.0, None, (13.0, "failed/shutdown")), new("b2", 10.0, 18.0)
    paused = revision(13.0, "b", "paused", **settings)

    assert messages(history(old("a1"), old("a2"), *tasks, revisions=[paused], **settings)) == []


def test_a_failed_slot_that_was_scaled_away_no_longer_counts():
    settings = {"replicas": 3, "max_failure_ratio": 0.5}
    restart = task("b1'", (20.0, "ready/ready"), (22.0, "ready/remove"))
    second = old("a2", 20.0), new("b2", 20.0, 21.0, None, (30.0, "failed/shutdown"))

    assert messages(history(*FAILED, restart, *second, old("a3"), **settings)) == []
    assert messages(history(*FAILED, *second, old("a3"), **settings)) != []
