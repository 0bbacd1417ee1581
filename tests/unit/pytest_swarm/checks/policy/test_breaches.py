"""A violation names its setting, its time and the events that show it."""

import dataclasses
from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.checker import check_history
from pytest_swarm.checks.policy.history import History
from pytest_swarm.checks.policy.moments import Moment
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, revision, scaled_during_the_first_start
from tests.unit.pytest_swarm.checks.policy.judging import findings, kill

UPDATE = Operation.of(OperationKind.UPDATE, 9.0, 90.0)
START_FIRST = {"order": "start-first"}
FAILED = old("a1", 10.0), new("b1", 10.0, 11.0, None, (20.0, "failed/shutdown"))
PAUSED = revision(20.0, "b", "paused")


class Witness(NamedTuple):
    """Of the message and of each event's text, only the words that carry a fact are given."""

    observed: History
    words: str
    time: float
    stops_task: bool
    events: Sequence[tuple[float, str, str]]


def timing_out(observed):
    return dataclasses.replace(observed, timed_out={"b1": Moment(19.8, 20.0)})


def crowded(*later, ending):
    """Slot 2 starts at 15 s, while slot 1 is starting."""
    tasks = old("a1"), new("b1", 10.0, 11.0, None, *later), old("a2"), new("b2", 14.0, 15.0)
    observed = history(*tasks, failure_action="continue", **START_FIRST)
    return Witness(observed, "parallelism", 15.0, True, [(11.0, "b1", "new started"), (15.0, "b2", "started"), ending])


def twice(slot):
    replaced = new(f"b{slot}", 10.0, 11.0, 20.0, (30.0, "running/shutdown"), (30.5, "shutdown/shutdown"))
    return old(f"a{slot}", 10.0), replaced, new(f"b{slot}'", 30.0, 31.0, 40.0)


NOT_READY = crowded(ending=(20.0, "b1", "new ready"))
WITNESSES = {
    "parallelism, still starting": crowded(ending=(100.0, "b1", "new yet")),
    "parallelism, failed": crowded((20.0, "failed/shutdown"), ending=(20.0, "b1", "new failed")),
    "parallelism, withdrawn": crowded((20.0, "starting/shutdown"), ending=(20.0, "b1", "new withdrawn")),
    "parallelism, not ready": NOT_READY._replace(observed=timing_out(NOT_READY.observed)),
    "delay": Witness(
        history(old("a1", 10.0), new("b1", 10.0, 11.0, 20.0), old("a2", 20.5), new("b2", 20.5, 22.0), delay_seconds=5),
        "delay 5 0.5",
        20.5,
        True,
        [(20.0, "b1", "new ran"), (20.5, "a2", "old withdrawn")],
    ),
    "start-first": Witness(
        history(old("a1", 15.0), new("b1", 10.0, 11.0, 20.0), **START_FIRST),
        "order start-first",
        15.0,
        True,
        [(15.0, "a1", "old withdrawn"), (20.0, "b1", "new ran")],
    ),
    "stop-first": Witness(
        history(old("a1", 10.0, exit_seconds=5.0), new("b1", 10.0, 11.0)),
        "order stop-first",
        11.0,
        False,
        [(11.0, "b1", "new started"), (15.0, "a1", "old exited")],
    ),
    "stop-first, never stopped": Witness(
        history(old("a1"), new("b1", 10.0, 11.0)),
        "order stop-first",
        11.0,
        False,
        [(11.0, "b1", "new started"), (100.0, "a1", "old not exited")],
    ),
    "once": Witness(history(*twice(1)), "twice", 30.0, True, [(20.0, "b1", "new ran"), (30.0, "b1", "withdrawn")]),
    "completion, unfinished": Witness(
        history(
            old("a1", 20.0), new("b1", 10.0, 11.0, 20.0), revisions=[revision(15, "b", "completed")], **START_FIRST
        ),
        "completed",
        15.0,
        False,
        [(11.0, "b1", "started"), (15.0, "", "completed"), (20.0, "b1", "ran")],
    ),
    "completion, never stopped": Witness(
        history(old("a1"), new("b1", 10.0, 11.0), revisions=[revision(15.0, "b", "completed")], **START_FIRST),
        "completed",
        15.0,
        False,
        [(11.0, "b1", "started"), (15.0, "", "completed"), (100.0, "b1", "yet")],
    ),
    "completion, outdated": Witness(
        history(old("a1"), revisions=[revision(15.0, "b", "completed")]),
        "completed version",
        15.0,
        False,
        [(15.0, "", "completed"), (16.0, "a1", "task version")],
    ),
    "health": Witness(
        dataclasses.replace(history(new("b1", 10.0, 11.0, 20.0)), unready={"b1": 35.0}),
        "healthy",
        20.0,
        False,
        [(11.0, "b1", "task started"), (20.0, "b1", "task running"), (35.0, "b1", "task healthy")],
    ),
    "a slot after a failure": Witness(
        history(*FAILED, old("a2", 25.0), new("b2", 25.0, 26.0), revisions=[PAUSED]),
        "failure_action pause",
        25.0,
        True,
        [(20.0, "b1", "new failed"), (25.0, "a2", "withdrawn")],
    ),
    "a late action": Witness(
        timing_out(history(old("a1", 10.0), new("b1", 10.0, 11.0), revisions=[revision(24.0, "b", "paused")])),
        "failure_action updating",
        21.0,
        False,
        [(20.0, "b1", "new ready")],
    ),
    "a rollback to the failed version": Witness(
        history(*FAILED, revisions=[revision(20.2, "b", "rollback_started", is_automatic=True)]),
        "failure_action",
        20.2,
        True,
        [(20.0, "b1", "failed"), (20.2, "", "rollback_started")],
    ),
    "a needless action": Witness(
        history(
            old("a1"), revisions=[revision(20.0, "b", "paused", failure_action="continue")], failure_action="continue"
        ),
        "failure_action continue",
        20.0,
        False,
        [(20.0, "", "paused")],
    ),
}


def has_words(text, words):
    return set(words.split()) <= set(text.replace(",", "").split())


@pytest.mark.parametrize("witness", WITNESSES.values(), ids=WITNESSES)
def test_a_violation_has_its_witness(witness):
    (violation,) = check_history(witness.observed, [UPDATE]).violations

    assert (violation.time, violation.stops_task) == (witness.time, witness.stops_task)
    assert has_words(violation.message, witness.words)
    assert [(event.time, event.task) for event in violation.events] == [event[:2] for event in witness.events]
    for event, (_, _, words) in zip(violation.events, witness.events, strict=True):
        assert has_words(event.text, words)


def in_two_slots(stopped, **policy):
    tasks = old("a1", stopped), new("b1", 10.0, 11.0, 20.0), old("a2", stopped), new("b2", 10.0, 11.0, 20.0)
    return history(*tasks, parallelism=2, **policy)


RESUMED = revision(30.0, "b", request="resumed")
TWO_VIOLATIONS = {
    "start-first": in_two_slots(15.0, **START_FIRST),
    "stop-first": in_two_slots(15.0),
    "once": history(*twice(1), *twice(2), parallelism=2),
    "health": dataclasses.replace(in_two_slots(10.0), unready={"b1": 35.0, "b2": 35.0}),
    "slots after a failure": history(
        *FAILED,
        old("a2", 25.0),
        new("b2", 25.0, 26.0, 27.0),
        old("a3", 28.0),
        new("b3", 28.0, 29.0),
        revisions=[PAUSED],
    ),
    "missing actions": history(
        *FAILED,
        old("a2", 30.0),
        new("c2", 30.0, 31.0, None, (40.0, "failed/shutdown")),
        revisions=[revision(30.0, "c", request="second")],
    ),
    "needless actions": history(old("a1"), revisions=[PAUSED, RESUMED, revision(40.0, "b", "paused", "resumed")]),
}


@pytest.mark.parametrize("observed", TWO_VIOLATIONS.values(), ids=TWO_VIOLATIONS)
def test_two_violations_of_one_rule_both_count(observed):
    first, second = findings(observed)

    assert first == second


def scale(started, finished=30.0):
    return Operation.of(OperationKind.SCALE, started, finished, subject="2 to 3")


DISTURBANCES = {
    "with the violation": ([scale(16.0)], "scale 2 to 3"),
    "with the first slot": ([scale(10.0)], ""),
    "the last of two": ([scale(12.0), kill("n3", 14.0)], "n3 killed"),
    "a fault that is still active": ([kill("n3", 5.0, 16.0)], "n3 killed"),
    "a fault that has ended": ([kill("n3", 5.0, 15.0)], ""),
    "during an update": ([dataclasses.replace(UPDATE, finished=16.0), scale(9.5, 12.0)], "scale 2 to 3"),
    "after an update": ([dataclasses.replace(UPDATE, finished=9.2), scale(9.5, 12.0)], ""),
}


@pytest.mark.parametrize(("operations", "label"), DISTURBANCES.values(), ids=DISTURBANCES)
def test_the_disturbance_is_the_last_operation_that_interrupted_the_step(operations, label):
    """Slot 1 began at 10 s, and slot 2 breaks the parallelism at 16 s."""
    (violation,) = check_history(scaled_during_the_first_start(), operations).violations

    assert violation.disturbance == label
