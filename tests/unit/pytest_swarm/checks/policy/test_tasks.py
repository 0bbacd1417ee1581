"""The life of a task, from its transitions."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.policy.moments import Moment
from pytest_swarm.checks.policy.tasks import lives_by_slot
from tests.unit.pytest_swarm.checks.policy.histories import history, new, old, task
from tests.unit.pytest_swarm.checks.policy.judging import kill

CRASHED = new("b1", 10.0, 11.0, 12.0, (15.0, "failed"))
TIMEOUT = Moment(19.8, 20.0)


def life_of(transitions, *operations, **fields):
    ((life,),) = lives_by_slot(dataclasses.replace(history(transitions), **fields), operations)
    return life


def test_a_crash_ends_the_service_before_the_task_is_withdrawn():
    life = life_of(CRASHED)

    assert life.left == life.failure == Moment(14.8, 15.0)
    assert life.run_seconds == 3.0
    assert (life.was_excused_by(14.7), life.was_excused_by(14.8)) == (False, True)


@pytest.mark.parametrize("state", ["complete", "failed", "rejected", "shutdown", "remove", "orphaned", "removed"])
def test_each_final_state_ends_a_task_and_an_exit_of_its_own_is_a_failure(state):
    life = life_of(new("b1", 10.0, 11.0, 12.0, (15.0, state)))

    assert (life.ended.latest, life.has_failed) == (15.0, state in ("complete", "failed", "rejected"))


def test_a_task_that_exits_with_an_error_after_its_withdrawal_has_not_failed():
    assert life_of(new("b1", 10.0, 11.0, 12.0, (15.0, "running/shutdown"), (16.0, "failed/shutdown"))).failure is None


def test_a_task_that_is_withdrawn_when_it_first_runs_never_served():
    assert not life_of(new("b1", 10.0, 11.0, None, (12.0, "running/shutdown"))).has_served


@pytest.mark.parametrize(
    ("later", "evicted", "failure"),
    [
        ((20.0, "starting/shutdown"), {}, TIMEOUT),
        ((19.0, "starting/shutdown"), {}, None),
        ((25.0, "starting/shutdown"), {"b1": 25.0}, TIMEOUT),
        ((25.0, "starting/shutdown"), {"b1": 20.0}, None),
        ((25.0, "running"), {}, TIMEOUT),
        ((20.0, "running"), {}, None),
    ],
    ids=["withdrawn for it", "withdrawn before", "evicted later", "evicted", "ready later", "ready"],
)
def test_a_readiness_timeout_is_a_failure_of_a_wanted_task_that_does_not_run(later, evicted, failure):
    assert life_of(new("b1", 10.0, 11.0, None, later), timed_out={"b1": TIMEOUT}, evicted=evicted).failure == failure


@pytest.mark.parametrize(
    ("started", "finished", "is_killed"),
    [(5.0, 9.0, False), (5.0, 9.8, False), (14.0, 20.0, True), (15.0, 20.0, False)],
)
def test_a_task_dies_only_with_a_node_that_was_down_during_its_life(started, finished, is_killed):
    life = life_of(CRASHED, kill("n1", started, finished))

    assert (life.killed, life.has_failed) == ((started, False) if is_killed else (math.inf, True))
    assert life.was_excused_by(started) or not is_killed


@pytest.mark.parametrize(("finished", "killed"), [(9.0, math.inf), (9.8, 5.0)])
def test_a_task_that_never_ran_may_have_been_given_to_a_dead_node(finished, killed):
    assert life_of(new("b1", 10.0, 11.0), kill("n1", 5.0, finished)).killed == killed


@pytest.mark.parametrize(("kind", "evicted"), [(OperationKind.DRAIN, 12.0), (OperationKind.OTHER, math.inf)])
def test_only_a_drain_of_its_node_evicts_a_task(kind, evicted):
    assert life_of(old("a1"), Operation.of(kind, 12.0, 15.0, subject="n1")).evicted == evicted


def test_a_fault_names_a_node_that_the_task_knows_by_its_id():
    life = life_of(old("a0", node="id"), kill("n2", 12.0), node_names={"id": "n2"})

    assert (life.slot, life.killed) == ("node n2", 12.0)


@pytest.mark.parametrize(("healthy", "running"), [(35.0, Moment(33.0, 35.0)), (math.inf, Moment(100.0, math.inf))])
def test_a_task_that_was_reported_too_early_runs_once_it_is_healthy(healthy, running):
    assert life_of(new("b1", 10.0, 11.0, 20.0), unready={"b1": healthy}).running == running


@pytest.mark.parametrize(("state", "started"), [("starting", Moment(15.0, 15.0)), ("running", Moment(12.0, 15.0))])
def test_a_task_that_already_runs_may_have_started_at_any_time_without_polls(state, started):
    assert life_of(task("b1", (10.0, "assigned"), (15.0, state), blind=(12.0, 20.0))).started == started


@pytest.mark.parametrize(
    ("unseen", "timestamp", "is_trusted"),
    [
        (8.0, 12.0, True),
        (8.0, 20.0, True),
        (8.0, 11.0, False),
        (8.0, 21.0, False),
        (8.0, None, False),
        (2.0, 19.0, False),
    ],
)
def test_a_timestamp_counts_only_within_a_long_time_without_polls(unseen, timestamp, is_trusted):
    seen = Transition(20.0, "b1", 1, "n1", "starting", "running", unseen, reported=timestamp)

    assert life_of([seen]).started == (Moment(timestamp, timestamp) if is_trusted else Moment(20.0 - unseen, 20.0))


def test_a_report_may_have_waited_since_before_the_previous_poll():
    seen = Transition(20.0, "b1", 1, "n1", "running", "running", 0.2, reported=5.0)

    assert life_of([seen]).running == Moment(5.0, 20.0)


def test_tasks_that_one_poll_shows_first_are_in_the_order_of_their_creation():
    blind = (12.0, 20.0)
    observed = history(task("c1", (16.0, "starting"), blind=blind), task("b1", (14.0, "starting"), blind=blind))

    assert [life.id for life in lives_by_slot(observed, ())[0]] == ["b1", "c1"]
