"""The limits of the rules: what is just a violation, and what is just not."""

import pytest

from pytest_swarm.checks.policy.moments import Moment
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, revision, task
from tests.unit.pytest_swarm.checks.policy.judging import findings, kill

FIRST = old("a1", 10.0), new("b1", 10.0, 11.0, 20.0)


@pytest.mark.parametrize(("began", "broken"), [(19.8, []), (19.7, ["parallelism"])])
def test_a_slot_may_begin_with_the_poll_before_the_previous_one_runs(began, broken):
    assert findings(history(*FIRST, old("a2", began), new("b2", began, 21.0))) == broken


def test_a_slot_is_in_progress_until_the_last_of_its_replacements_ends():
    policy = {"order": "start-first", "failure_action": "continue"}
    first = old("a1"), new("b1", 10.0, 11.0, None, (16.0, "failed/shutdown")), new("c1", 14.0, 15.0)
    second = revision(14.0, "c", request="second", **policy)

    assert findings(history(*first, old("a2"), new("c2", 19.0, 20.0), revisions=[second], **policy)) == ["parallelism"]


def test_of_two_slots_that_begin_in_one_poll_that_of_the_earlier_update_is_first():
    second = revision(14.0, "c", request="second", parallelism=2)
    tasks = old("a1", 14.0), new("c1", 14.0, 15.0), old("a2", 14.0), new("b2", 12.0, 15.0)

    assert findings(history(*tasks, revisions=[second])) == []


def test_a_prepared_slot_may_begin_as_soon_as_the_delay_is_removed():
    tasks = *FIRST, old("a2", 23.0), new("b2", 21.0, 24.0)

    assert findings(history(*tasks, revisions=[revision(23.0, "b", request="resumed")], delay_seconds=60.0)) == []


@pytest.mark.parametrize(("timed_out", "broken"), [({}, ["delay"]), ({"b1": Moment(14.8, 15.0)}, [])])
def test_no_delay_follows_a_task_that_was_not_ready_in_time(timed_out, broken):
    observed = history(*FIRST, old("a2", 21.0), new("b2", 21.0, 22.0), delay_seconds=60.0, failure_action="continue")

    assert findings(observed, timed_out=timed_out) == broken


@pytest.mark.parametrize(
    ("order", "later", "broken"), [("start-first", "stop-first", []), ("stop-first", "start-first", ["order"])]
)
def test_a_new_order_excuses_only_the_steps_after_it(order, later, broken):
    changed = revision(13.0, "b", request="changed", order=later)

    assert findings(history(old("a1", 14.0), new("b1", 10.0, 11.0, 20.0), revisions=[changed], order=order)) == broken


def test_a_new_order_may_come_with_the_poll_that_shows_the_new_task():
    second = revision(20.0, "c", request="second", order="stop-first")

    assert (
        findings(history(old("a1", 25.0), new("b1", 20.0, 26.0, 30.0), revisions=[second], order="start-first")) == []
    )


@pytest.mark.parametrize(("withdrawn", "broken"), [(14.0, []), (14.5, ["order"])])
def test_start_first_ignores_an_old_task_that_has_run_for_a_second(withdrawn, broken):
    recent = task("a1", (13.0, "running"), (withdrawn, "running/shutdown"))

    assert findings(history(recent, new("b1", 13.5, 15.0, 20.0), order="start-first")) == broken


def test_stop_first_does_not_wait_for_an_evicted_task():
    assert findings(history(old("a1"), new("b1", 10.0, 11.0), evicted={"a1": 10.5})) == []


def test_stop_first_does_not_wait_for_the_report_of_a_killed_node():
    observed = history(old("a1", 10.0, exit_seconds=20.0, node="n2"), new("b1", 10.0, 11.0))

    assert findings(observed, kill("n2", 12.0)) == []


def test_an_old_task_that_restarted_during_the_update_is_replaced_only_once():
    restarted = task("a1", (12.0, "running"), (20.0, "running/shutdown"), (20.5, "shutdown/shutdown"))

    assert findings(history(restarted, new("b1", 20.0, 21.0, 22.0))) == []


def completed(time, **keywords):
    return revision(time, "b", "completed", **{"replicas": 1, **keywords})


COMPLETIONS = {
    "a slot begins": ([*FIRST, old("a2", 25.0), new("b2", 25.0, 26.0)], [completed(25.0, replicas=2)], 1),
    "a surplus task begins to run": ([*FIRST, new("b2", 20.0, 21.0, 25.0)], [completed(25.0)], 1),
    "the same report later": ([*FIRST, new("b2", 26.0, 27.0, 28.0)], [completed(25.0), completed(30.0)], 0),
    "two wrong reports after a correct one": (
        [*FIRST, new("b2", 26.0, 27.0, 28.0)],
        [completed(25.0), completed(30.0, request="second"), completed(35.0, request="third")],
        2,
    ),
}


@pytest.mark.parametrize(("tasks", "revisions", "count"), COMPLETIONS.values(), ids=COMPLETIONS)
def test_each_new_report_of_completion_is_judged_by_its_own_poll(tasks, revisions, count):
    assert findings(history(*tasks, revisions=revisions)) == ["completion"] * count


def test_a_slot_whose_old_task_has_crashed_does_not_hold_up_the_completion():
    crashed = task("a1", (-60.0, "running"), (13.0, "failed/shutdown"))

    assert findings(history(crashed, new("b1", 10.0, 11.0), revisions=[completed(15.0)], order="start-first")) == []
