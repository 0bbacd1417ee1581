"""Which failures require an action, and which may justify one."""

import dataclasses

import pytest

from pytest_swarm.checks.policy.moments import Moment
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, revision, task
from tests.unit.pytest_swarm.checks.policy.judging import findings, kill

BROKEN = ["failure_action"]
UNTESTED = ["failure_action?"]
ROLLBACK = {"failure_action": "rollback"}
SWARMD = {"is_swarmd": True}


def failing(name, created, failed, ran=None, **keywords):
    return new(name, created, created + 1.0, ran, (failed, "failed/shutdown"), **keywords)


FAILED = old("a1", 10.0), failing("b1", 10.0, 20.0)


# The action is required ------------------------------------------------------------------------------------


@pytest.mark.parametrize(("replicas", "ratio", "found"), [(4, 0.25, []), (4, 0.2, BROKEN), (1, 0.5, BROKEN)])
def test_the_ratio_is_one_of_the_wanted_replicas(replicas, ratio, found):
    assert findings(history(*FAILED, replicas=replicas, max_failure_ratio=ratio)) == found


@pytest.mark.parametrize(("ratio", "found"), [(0.5, []), (0.4, BROKEN)])
def test_the_ratio_of_a_global_service_is_one_of_its_nodes(ratio, found):
    tasks = old("a0", 10.0), failing("b0", 10.0, 20.0), old("a0'", node="n2")

    assert findings(history(*tasks, replicas=None, max_failure_ratio=ratio)) == found


def test_a_slot_that_fails_twice_counts_once():
    twice = *FAILED, failing("b1'", 20.0, 22.0)
    settings = {"replicas": 3, "max_failure_ratio": 0.5}

    assert findings(history(*twice, **settings), **SWARMD) == []
    assert findings(history(*twice, failing("b2", 25.0, 30.0), **settings), **SWARMD) == BROKEN


def test_two_slots_may_fail_in_one_poll():
    tasks = *FAILED, old("a2", 10.0), failing("b2", 10.0, 20.0)

    assert findings(history(*tasks, parallelism=2, max_failure_ratio=0.5)) == BROKEN


@pytest.mark.parametrize(
    ("first", "changed", "then", "found"),
    [("continue", 15.0, "pause", []), ("pause", 20.5, "continue", []), ("pause", 21.5, "continue", BROKEN)],
)
def test_continue_tolerates_a_failure_from_the_task_s_creation_until_the_reaction(first, changed, then, found):
    revisions = [revision(changed, "b", request="changed", failure_action=then)]

    assert findings(history(*FAILED, revisions=revisions, failure_action=first)) == found


@pytest.mark.parametrize(("crashed", "found"), [(24.0, UNTESTED), (25.0, [])])
def test_a_late_report_of_a_crash_within_the_monitor_period_is_untested(crashed, found):
    *earlier, last = failing("b1", 10.0, 30.0, ran=20.0)

    assert findings(history(old("a1", 10.0), [*earlier, dataclasses.replace(last, reported=crashed)])) == found


@pytest.mark.parametrize(("crashed", "found"), [(15.0, BROKEN), (22.0, UNTESTED), (29.0, BROKEN)])
def test_a_task_may_have_run_unreported_only_if_its_node_was_cut_off(crashed, found):
    *earlier, last = new("b1", 10.0, 11.0, None, (30.0, "failed/shutdown"))

    assert findings(history(old("a1", 10.0), [*earlier, dataclasses.replace(last, reported=crashed)])) == found


@pytest.mark.parametrize(
    ("started", "finished", "found"),
    [(2.0, 9.0, BROKEN), (2.0, 9.8, UNTESTED), (20.0, 30.0, UNTESTED), (21.0, 30.0, BROKEN)],
)
def test_only_a_fault_during_the_task_s_life_excuses_swarmd(started, finished, found):
    assert findings(history(*FAILED), kill("n3", started, finished), **SWARMD) == found


@pytest.mark.parametrize(
    ("name", "created", "ran", "found"),
    [("b2", 10.0, 30.0, BROKEN), ("a2", 12.0, None, []), ("b2", 9.0, 30.0, []), ("b2", 30.0, None, [])],
)
def test_swarmd_monitors_the_new_version_s_tasks_that_began_during_the_update(name, created, ran, found):
    observed = history(failing(name, created, 34.0, ran=ran), revisions=[revision(30.0, "b", "completed")])

    assert findings(observed, **SWARMD) == found


@pytest.mark.parametrize(("replaced", "found"), [([old("a1", 10.0)], ["completion", *BROKEN]), ([], UNTESTED)])
def test_only_a_replacement_is_certainly_monitored_if_it_is_still_starting_at_the_completion(replaced, found):
    observed = history(*replaced, failing("b1", 10.0, 35.0), revisions=[revision(30.0, "b", "completed")])

    assert findings(observed, **SWARMD) == found


@pytest.mark.parametrize(("paused", "found"), [(21.0, []), (21.5, BROKEN)])
def test_the_action_follows_within_a_second(paused, found):
    assert findings(history(*FAILED, revisions=[revision(paused, "b", "paused")])) == found


def test_a_readiness_timeout_counts_although_the_task_later_reports_an_earlier_start():
    *earlier, last = new("b1", 10.0, 11.0, 30.0)
    observed = history(old("a1", 10.0), [*earlier, dataclasses.replace(last, reported=12.0)])

    assert findings(observed, timed_out={"b1": Moment(19.8, 20.0)}, **SWARMD) == BROKEN


def test_a_rollback_is_not_a_pause():
    rollback = revision(20.0, "a", "rollback_started", "back", is_automatic=True)

    assert findings(history(*FAILED, revisions=[rollback])) == BROKEN


def test_a_wrong_action_is_wrong_even_if_the_failure_may_not_count():
    observed = history(*FAILED, revisions=[revision(20.2, "b", "paused", **ROLLBACK)], **ROLLBACK)

    assert findings(observed, kill("n3", 15.0), **SWARMD) == BROKEN


def test_the_action_may_be_that_from_before_a_change():
    revisions = [
        revision(20.2, "b", request="changed", **ROLLBACK),
        revision(20.4, "b", "paused", "changed", **ROLLBACK),
    ]

    assert findings(history(*FAILED, revisions=revisions)) == []


@pytest.mark.parametrize(("version", "found"), [("a", UNTESTED), ("c", BROKEN)])
def test_a_return_to_an_earlier_version_may_have_nothing_to_roll_back_to(version, found):
    revisions = [
        revision(time, version, state, "next", **ROLLBACK) for time, state in [(30, "updating"), (40, "paused")]
    ]

    assert findings(history(old("b1", 30.0), failing(f"{version}1", 30.0, 40.0), revisions=revisions)) == found


NEXT_SLOT_AT_20 = {
    "the task ran before it crashed": [old("a1", 10.0), failing("b1", 10.0, 20.0, ran=17.0)],
    "a scaling had added the task": [failing("b1", 10.0, 20.0)],
    "one poll shows both tasks": [old("a1", 20.0), task("b1", (20.0, "rejected/shutdown"))],
}


@pytest.mark.parametrize("tasks", NEXT_SLOT_AT_20.values(), ids=NEXT_SLOT_AT_20)
def test_a_slot_may_begin_in_the_poll_of_a_failure_that_it_did_not_wait_for(tasks):
    observed = history(*tasks, old("a2", 20.0), new("b2", 20.0, 21.0), revisions=[revision(20.2, "b", "paused")])

    assert findings(observed, **SWARMD) == []


# The action is justified -----------------------------------------------------------------------------------


def paused_at_30(*tasks, **policy):
    return history(*tasks, revisions=[revision(30.0, "b", "paused", **policy)], **policy)


STOPPED = new("b3", 12.0, 13.0, None, (20.0, "starting/shutdown"), (21.0, "shutdown/shutdown"))
STARTING = new("b3", 12.0, 13.0)
REASONS = {
    "a failure": (failing("b3", 12.0, 29.0), {}, []),
    "another version": (failing("a3", 12.0, 29.0), {}, BROKEN),
    "before the update": (failing("b3", 2.0, 9.0), {}, BROKEN),
    "as the update began": (failing("b3", 2.0, 10.0), {}, []),
    "shown by the next poll": (failing("b3", 12.0, 30.2), {}, []),
    "reported just after": (failing("b3", 12.0, 31.2), {}, UNTESTED),
    "reported long after": (failing("b3", 12.0, 32.0), {}, BROKEN),
    "a timeout": (STARTING, {"timed_out": {"b3": Moment(31.0, 31.2)}}, UNTESTED),
    "a later timeout": (STARTING, {"timed_out": {"b3": Moment(32.0, 32.2)}}, BROKEN),
    "stopped, on Docker": (STOPPED, {}, []),
    "stopped, on swarmd": (STOPPED, SWARMD, BROKEN),
    "a new task of the update": (new("b3", 30.0, 31.0), {}, BROKEN),
    "a task of an update that no poll has shown": (new("x3", 30.0, 31.0), {}, []),
}


@pytest.mark.parametrize(("third", "fields", "found"), REASONS.values(), ids=REASONS)
def test_a_pause_needs_a_task_that_may_have_failed(third, fields, found):
    assert findings(paused_at_30(old("a1"), old("a2"), third), **fields) == found


def test_a_task_that_died_with_its_node_may_justify_a_pause():
    assert findings(paused_at_30(STOPPED), kill("n1", 15.0), **SWARMD) == []


def test_a_failure_since_the_poll_before_the_update_may_justify_a_pause():
    observed = paused_at_30(failing("b3", 2.0, 9.0))
    before, began, paused = observed.revisions

    assert findings(observed, revisions=[before, dataclasses.replace(began, unseen_seconds=2.0), paused]) == []


@pytest.mark.parametrize(("fields", "delay", "seconds"), [(SWARMD, 10.0, 5.0), ({}, 0.0, 6.0), ({}, 10.0, 12.0)])
def test_a_crash_justifies_a_pause_for_as_long_as_the_orchestrator_monitors(fields, delay, seconds):
    def after(seconds):
        return findings(paused_at_30(failing("b3", 12.0, 14.0 + seconds, ran=14.0), delay_seconds=delay), **fields)

    assert (after(seconds + 0.1), after(seconds + 0.5)) == ([], BROKEN)


def test_swarmd_keeps_its_last_task_only_after_a_failure():
    assert findings(paused_at_30(old("a1")), **SWARMD) == BROKEN


def test_the_failure_of_the_only_slot_exceeds_any_ratio_below_one():
    assert findings(paused_at_30(STOPPED, max_failure_ratio=0.9)) == []


@pytest.mark.parametrize(
    ("action", "found"),
    [(revision(20.2, "b", "paused"), []), (revision(20.2, "a", "rollback_started", is_automatic=True), BROKEN)],
)
def test_a_new_policy_may_justify_a_pause_but_a_rollback_s_own_policy_justifies_nothing(action, found):
    assert findings(history(*FAILED, revisions=[action], failure_action="continue")) == found


def test_no_number_of_failures_exceeds_a_ratio_of_one():
    failures = failing("b1", 2.0, 29.0), failing("b2", 2.0, 29.0)

    assert findings(paused_at_30(*failures, max_failure_ratio=1.0)) == BROKEN


@pytest.mark.parametrize(("engine", "ran", "found"), [(SWARMD, 15.0, BROKEN), (SWARMD, 5.0, []), ({}, 15.0, [])])
def test_only_swarmd_counts_the_slot_of_a_new_task_that_was_starting_before_the_update(engine, ran, found):
    tasks = new("b2", 2.0, 3.0, ran), failing("b3", 12.0, 29.0)

    assert findings(paused_at_30(*tasks, max_failure_ratio=0.5, order="start-first"), **engine) == found


SECOND_SLOT = {
    "outdated": ([old("a2")], BROKEN),
    "already new": ([old("b2")], []),
    "added with the pause": ([new("b2", 30.0, 31.0)], []),
    "scaled away": ([task("a2", (-60.0, "running"), (30.2, "running/remove"))], []),
    "scaled away after a crash": (
        [failing("a2", 1.0, 5.0), task("a2'", (5.0, "running"), (20.0, "running/remove"))],
        [],
    ),
    "scaled away without a live task": ([failing("a2", 1.0, 15.0)], []),
    "scaled away and back": ([task("b2", (-60.0, "running"), (5.0, "running/remove")), new("a2", 7.0, 8.0)], BROKEN),
}


@pytest.mark.parametrize(("second", "found"), SECOND_SLOT.values(), ids=SECOND_SLOT)
def test_the_strictest_ratio_counts_only_the_outdated_slots(second, found):
    assert findings(paused_at_30(*second, failing("b3", 12.0, 29.0), max_failure_ratio=0.5)) == found


@pytest.mark.parametrize(("paused", "engine", "found"), [(23.0, {}, []), (25.0, {}, BROKEN), (23.0, SWARMD, BROKEN)])
def test_only_docker_may_wait_for_the_delay_before_its_action(paused, engine, found):
    revisions = [revision(paused, "b", "paused", delay_seconds=3.0)]

    assert findings(history(*FAILED, revisions=revisions, delay_seconds=3.0), **engine) == found


@pytest.mark.parametrize(("first", "then", "found"), [(5.0, 20.0, []), (20.0, 5.0, []), (20.0, 15.0, BROKEN)])
def test_a_crash_requires_an_action_only_within_each_monitor_period_of_the_task_s_life(first, then, found):
    tasks = old("a1", 10.0), failing("b1", 10.0, 24.0, ran=14.0)
    revisions = [revision(16.0, "b", request="changed", monitor_seconds=then)]

    assert findings(history(*tasks, revisions=revisions, monitor_seconds=first)) == found
