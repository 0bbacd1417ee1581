"""Each rule finds its violation, and nothing else does."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.checker import check_history
from tests.unit.pytest_swarm.checks.policy.histories import (
    history,
    in_batches,
    new,
    old,
    revision,
    scaled_during_the_first_start,
    task,
)

FIRST = old("a1", 10.0), new("b1", 10.0, 11.0, 20.0)
"""Slot 1 is replaced from 10 s to 20 s."""
FAILED = old("a1", 10.0), new("b1", 10.0, 11.0, None, (20.0, "failed/shutdown"))


def second(began, **keywords):
    return old("a2", began, **keywords), new("b2", began, began + 1, began + 10, **keywords)


def judged(observed, *operations):
    return check_history(observed, operations)


def rules(observed, *operations):
    policy = judged(observed, *operations)
    assert not policy.untested
    return [violation.rule for violation in policy.violations]


@pytest.mark.parametrize(("replicas", "parallelism", "fewest"), [(1, 1, 0), (3, 1, 2), (5, 2, 3)])
def test_a_correct_update_keeps_the_policy(replicas, parallelism, fewest):
    policy = judged(in_batches(replicas, parallelism))

    assert (policy.replacements, policy.violations, policy.untested) == (replicas, (), ())
    assert (policy.fewest_serving, policy.replicas) == (fewest, replicas)


def test_the_witness_has_the_rule_the_tasks_and_the_disturbance():
    operations = Operation("update", 9.9, 40.0), Operation("scale 2 to 3", 15.9, 30.0)

    policy = judged(scaled_during_the_first_start(), *operations)

    (violation,) = policy.violations
    assert violation.message == "parallelism is 1, but 2 slots were replaced at once"
    assert [(event.time, event.task) for event in violation.events] == [(10.0, "a1"), (16.0, "a2"), (23.0, "b1")]
    assert violation.disturbance == "scale 2 to 3"
    assert policy.fewest_serving == 0


@pytest.mark.parametrize(
    ("began", "policy", "broken"),
    [
        (20.0, {}, []),
        (19.0, {}, ["parallelism"]),
        (19.0, {"parallelism": 2}, []),
        (19.0, {"parallelism": 0}, []),
        (25.0, {"delay_seconds": 5.0}, []),
        (23.0, {"delay_seconds": 5.0}, ["delay"]),
        (23.0, {"delay_seconds": 5.0, "parallelism": 2}, []),
        (19.0, {"delay_seconds": 5.0}, ["parallelism"]),
    ],
)
def test_the_next_slot_waits_for_the_previous_one_and_the_delay(began, policy, broken):
    assert rules(history(*FIRST, *second(began), **policy)) == broken


def test_a_global_service_has_a_slot_on_each_node():
    tasks = old("a0", 10.0), new("b0", 10.0, 11.0, 20.0), old("a0'", 15.0, node="n2")
    observed = history(*tasks, new("b0'", 15.0, 16.0, 25.0, node="n2"), replicas=None)

    (violation,) = judged(observed).violations

    assert violation.events[1].text == "the old task of node n2 was withdrawn"


def test_a_rollback_has_its_own_policy():
    back = [task(f"b{slot}", (-60.0, "running"), (30.0, "running/shutdown")) for slot in (1, 2)]
    tasks = *back, new("a1", 30.0, 31.0, 35.0), new("a2", 30.0, 31.0, 35.0)

    def messages(parallelism):
        rollback = revision(30.0, "a", "rollback_started", "back", parallelism=parallelism)
        return [each.message for each in judged(history(*tasks, revisions=[rollback], parallelism=2)).violations]

    assert messages(2) == []
    assert messages(1) == ["the rollback's parallelism is 1, but 2 slots were replaced at once"]


def test_a_slot_is_still_being_replaced_when_a_second_update_supersedes_its_task():
    superseded = new("b1", 10.0, 11.0, None, (14.0, "starting/shutdown"), (15.0, "shutdown/shutdown"))
    tasks = old("a1", 10.0), superseded, new("c1", 14.0, 15.0, 25.0)
    revisions = [revision(14.0, "c", request="second")]

    assert rules(history(*tasks, old("a2", 25.0), new("c2", 25.0, 26.0, 35.0), revisions=revisions)) == []
    assert rules(history(*tasks, old("a2", 18.0), new("c2", 18.0, 19.0, 28.0), revisions=revisions)) == ["parallelism"]


@pytest.mark.parametrize(
    ("order", "stopped", "broken"),
    [
        ("start-first", 20.0, []),
        ("start-first", 15.0, ["order"]),
        ("stop-first", 10.0, []),
        ("stop-first", 20.0, ["order"]),
    ],
)
def test_the_order_holds_in_each_slot(order, stopped, broken):
    assert rules(history(old("a1", stopped), new("b1", 10.0, 11.0, 20.0), order=order)) == broken


def test_only_swarmd_may_start_a_task_beside_a_draining_one():
    on_docker = history(old("a1", 10.0, exit_seconds=15), new("b1", 10.0, 11.0, 20.0))
    revisions = [dataclasses.replace(each, allows_early_start=True) for each in on_docker.revisions]
    on_swarmd = dataclasses.replace(on_docker, revisions=revisions)

    assert rules(on_docker) == ["order"]
    assert (rules(on_swarmd), judged(on_swarmd).early_starts) == ([], 1)


@pytest.mark.parametrize(
    ("began", "policy", "broken"),
    [
        (20.0, {}, ["failure_action"]),
        (30.0, {"parallelism": 2}, ["failure_action"]),
        (12.0, {"parallelism": 2}, []),
        (30.0, {"failure_action": "continue"}, []),
        (30.0, {"max_failure_ratio": 0.5}, []),
    ],
)
def test_no_slot_begins_after_a_failure(began, policy, broken):
    is_tolerated = {"failure_action", "max_failure_ratio"} & policy.keys()
    paused = [] if is_tolerated else [revision(20.0, "b", "paused", **policy)]

    assert rules(history(*FAILED, *second(began), revisions=paused, **policy)) == broken


def test_a_change_of_the_service_resumes_a_paused_update():
    revisions = [revision(20.0, "b", "paused"), revision(30.0, "b", request="resumed")]

    assert rules(history(*FAILED, *second(30.0), revisions=revisions)) == []


@pytest.mark.parametrize(("crashed", "broken"), [(22.0, ["failure_action"]), (28.0, [])])
def test_a_crash_counts_only_while_the_task_is_monitored(crashed, broken):
    tasks = old("a1", 10.0), new("b1", 10.0, 11.0, 20.0, (crashed, "failed/shutdown"))

    assert rules(history(*tasks, old("a2"))) == broken


@pytest.mark.parametrize(
    ("action", "state", "is_kept"),
    [
        ("pause", "paused", True),
        ("pause", "completed", False),
        ("rollback", "paused", False),
        ("continue", "completed", True),
        ("continue", "paused", False),
    ],
)
def test_the_state_after_a_failure_is_that_of_the_action(action, state, is_kept):
    revisions = [revision(20.2, "b", state, replicas=1, failure_action=action)]

    found = rules(history(*FAILED, revisions=revisions, replicas=1, failure_action=action))

    assert found == ([] if is_kept else ["failure_action"])


def test_no_slot_is_replaced_twice():
    replaced = new("b1", 10.0, 11.0, 20.0, (30.0, "running/shutdown"), (31.0, "shutdown/shutdown"))

    assert rules(history(old("a1", 10.0), replaced, new("b1'", 30.0, 31.0, 40.0))) == ["once"]


@pytest.mark.parametrize(
    ("tasks", "completed", "wrong"),
    [
        ((*FIRST, *second(20.0)), 35.0, None),
        ((*FIRST, *second(20.0)), 22.0, "1 slot had no running new task"),
        ((*FIRST, old("a2")), 25.0, "1 task of another version served"),
        ((*FIRST, *second(20.0), new("b3", 20.0, 21.0, 22.0)), 35.0, "3 tasks served instead of 2"),
    ],
)
def test_at_completion_exactly_the_wanted_tasks_run(tasks, completed, wrong):
    policy = judged(history(*tasks, revisions=[revision(completed, "b", "completed")]))

    expected = [f"the swarm reported the state completed while {wrong}"] if wrong else []
    assert [violation.message for violation in policy.violations] == expected


LEFT_AT_15 = {
    "crashed": (task("a2", (-60.0, "running"), (15.0, "failed/shutdown")), {}, ()),
    "scaled away": (task("a2", (-60.0, "running"), (15.0, "running/remove")), {}, ()),
    "evicted": (old("a2", 15.0), {"evicted": {"a2": 15.0}}, ()),
    "drained": (old("a2", 15.0, node="n2"), {}, [Operation("drain n2", 14.9, 16.0)]),
    "killed": (old("a2", 15.0, node="n2"), {}, [Operation("n2 killed", 12.0, math.inf, is_fault=True, killed=("n2",))]),
}


@pytest.mark.parametrize("how", LEFT_AT_15)
def test_a_task_that_left_for_another_reason_is_not_a_violation(how):
    left, keywords, operations = LEFT_AT_15[how]

    policy = judged(history(*FIRST, left, new("b2", 15.0, 16.0, 25.0), **keywords), *operations)

    assert (policy.violations, policy.replacements, policy.fewest_serving) == ((), 1, 0)


@pytest.mark.parametrize(("began", "broken"), [(21.0, []), (14.0, ["parallelism"])])
def test_without_polls_the_tasks_have_the_times(began, broken):
    blind = (12.0, 22.5)
    first = old("a1", 10.0), new("b1", 10.0, 11.0, 20.0, blind=blind)

    policy = judged(history(*first, *second(began, blind=blind)))

    assert [violation.rule for violation in policy.violations] == broken
    assert "parallelism" not in policy.untested


def test_what_the_times_do_not_decide_is_untested():
    blind = (12.0, 40.0)
    tasks = old("a1", 21.0, exit_seconds=10, blind=blind), new("b1", 10.0, 11.0, 20.0, blind=blind)

    policy = judged(history(*tasks, order="start-first"))

    assert (policy.violations, policy.untested) == ((), ("order",))
    assert (min(count.tasks for count in policy.serving), policy.fewest_serving) == (0, 1)


def test_a_version_that_no_poll_of_the_service_has_shown_is_untested():
    assert "order" in judged(history(old("a1", 10.0), new("c1", 10.0, 11.0, 20.0))).untested


def test_the_violations_are_counted_beyond_those_that_are_listed():
    observed = in_batches(100, 100)
    revisions = [dataclasses.replace(each, policy=revision(0, "").policy) for each in observed.revisions]

    policy = judged(dataclasses.replace(observed, revisions=revisions))

    assert (len(policy.violations), policy.violation_count) == (20, 99)


def test_a_task_that_counts_as_running_too_early_neither_runs_nor_serves():
    observed = history(old("a1", 20.0), new("b1", 10.0, 11.0, 20.0), order="start-first", replicas=1)

    policy = judged(dataclasses.replace(observed, unready={"b1": 35.0}))

    assert {violation.rule for violation in policy.violations} == {"order", "health"}
    assert (judged(observed).fewest_serving, policy.fewest_serving) == (1, 0)


def test_a_new_policy_ends_the_delay_as_after_a_hold():
    resumed = revision(23.0, "b", request="resumed", delay_seconds=10.0)

    assert rules(history(*FIRST, *second(23.0), revisions=[resumed], delay_seconds=600.0)) == []


def test_a_completion_counts_from_when_it_was_read():
    late = dataclasses.replace(revision(14.0, "b", "completed", replicas=1), read=30.0)

    assert judged(history(*FIRST, revisions=[late], replicas=1)).violations == ()


def test_an_update_whose_polls_ended_early_is_untested():
    observed = history(old("a1", 10.0), new("b1", 10.0, 11.0), ended=12.0)

    assert judged(observed).untested == ()
    assert "parallelism" in judged(dataclasses.replace(observed, unobserved_seconds=20.0)).untested


@pytest.mark.parametrize("offset", [-30.0, 30.0])
def test_wrong_clocks_change_nothing_while_the_polls_succeed(offset):
    observed = in_batches(3, 1)
    shifted = [
        dataclasses.replace(each, created=each.created + offset, reported=each.reported + offset)
        for each in observed.transitions
    ]

    assert judged(dataclasses.replace(observed, transitions=shifted)) == judged(observed)


def test_two_starting_tasks_of_one_slot_are_one_slot():
    tasks = old("a1"), new("b1", 10.0, 11.0), new("c1", 14.0, 15.0)
    revisions = [revision(14.0, "c", request="second", order="start-first")]

    assert rules(history(*tasks, revisions=revisions, order="start-first")) == []


def test_a_disturbance_may_come_before_the_poll_that_shows_the_first_replacement():
    operations = Operation("update", 9.5, 40.0), Operation("scale 2 to 3", 9.9, 30.0)

    assert judged(scaled_during_the_first_start(), *operations).violations[0].disturbance == "scale 2 to 3"
    assert judged(scaled_during_the_first_start(), operations[0]).violations[0].disturbance == ""


def test_a_killed_task_is_not_blamed_for_what_a_scaling_did():
    kill = Operation("task of web killed", 15.95, 15.95, is_fault=True, killed_task="a1")
    operations = Operation("update", 9.9, 40.0), Operation("scale 2 to 3", 15.9, 30.0), kill

    assert judged(scaled_during_the_first_start(), *operations).violations[0].disturbance == "scale 2 to 3"


@pytest.mark.parametrize("how", ["scaled away", "evicted"])
def test_a_violation_stays_when_its_old_task_leaves_later(how):
    left = task("a2", (-60.0, "running"), (18.0, "running/remove" if how == "scaled away" else "running/shutdown"))
    tasks = old("a1"), new("b1", 10.0, 11.0), left, new("b2", 14.0, 15.0)

    observed = history(*tasks, order="start-first", evicted={"a2": 18.0} if how == "evicted" else {})

    assert rules(observed) == ["parallelism"]


def test_a_slot_is_judged_although_its_first_new_task_never_started():
    lost = task("b1", (10.0, "assigned"), (25.0, "assigned/shutdown"), node="n2")
    observed = history(old("a1", 27.0), lost, new("b1'", 25.0, 26.0, 30.0), order="start-first", evicted={"b1": 25.0})

    assert rules(observed) == ["order"]


def test_a_task_on_a_killed_node_does_not_serve():
    kill = Operation("n2 killed", 12.0, math.inf, is_fault=True, killed=("n2",))

    assert judged(history(old("a1"), old("a2", node="n2")), kill).fewest_serving == 1


def test_a_node_that_is_declared_down_later_does_not_excuse_a_withdrawal():
    tasks = old("a1", 14.0, exit_seconds=40), new("b1", 10.0, 11.0, 50.0)

    assert rules(history(*tasks, order="start-first", evicted={"a1": 44.0})) == ["order"]


def test_a_stop_first_task_may_not_start_beside_an_old_one_that_is_never_stopped():
    assert rules(history(old("a1"), new("b1", 10.0, 11.0))) == ["order"]
