"""What the observer remembers of a service's tasks."""

from __future__ import annotations

import queue
import threading

import pytest
from docker.errors import NotFound

from pytest_swarm.analysis.phases import Operation, Replacement, phase_at, slots_replaced_at, split_into_phases
from pytest_swarm.analysis.task_lifetimes import Drain, Transition, lifetimes_of
from pytest_swarm.cluster.services import observer as observer_module
from pytest_swarm.cluster.services.observer import TaskObserver, replacements

TASK = {"ID": "a", "Slot": 1, "NodeID": "n1", "Status": {"State": "running"}, "DesiredState": "running"}


@pytest.mark.parametrize("error", ["", "unhealthy container; drain timeout: 2 connections cut off"])
def test_the_tasks_of_a_removed_service_have_ended(error: str) -> None:
    has_looked_again = threading.Event()
    responses = iter([[TASK], [TASK | {"Status": {"State": "running", "Err": error}}], NotFound("no such service")])

    def list_tasks() -> list[dict[str, object]]:
        response = next(responses, None)
        if response is None:
            has_looked_again.set()
            return []
        if isinstance(response, Exception):
            raise response
        return response

    observer = TaskObserver(list_tasks)
    observer.start()
    with observer.follow():
        assert has_looked_again.wait(10)
    observer.stop()

    assert [(each.task, each.state, each.desired) for each in observer.transitions] == [
        ("a", "running", "running"),
        ("a", "removed", "remove"),
    ]
    (life,) = lifetimes_of(observer.transitions)
    assert life.started < life.finished == observer.transitions[-1].time
    assert not life.has_failed
    assert life.drain_timed_out is bool(error)


@pytest.mark.parametrize("state", ["shutdown", "running"], ids=["stopped", "removed while it stops"])
@pytest.mark.parametrize(
    ("message", "drain"),
    [
        ("shutdown", Drain()),
        ("shutdown; announced the close of 1 connection", Drain(announced=1)),
        ("shutdown; stopped waiting for 1 idle connection", Drain(idle=1)),
        ("shutdown; announced the close of 30 connections; stopped waiting for 2 busy connections", Drain(30, 2)),
    ],
)
def test_the_message_of_a_task_reports_its_drain(state: str, message: str, drain: Drain) -> None:
    responses = [[TASK], [TASK | {"Status": {"State": state, "Message": message}}], []]
    observer = TaskObserver(iter(responses).__next__)

    for _ in responses:
        observer.poll()

    assert [life.drain for life in lifetimes_of(observer.transitions)] == [drain]


def test_a_transition_records_the_time_since_the_last_poll() -> None:
    has_looked_again = threading.Event()
    ended = {**TASK, "Status": {"State": "shutdown"}}
    responses = iter([[TASK], OSError("no leader"), OSError("no leader"), [ended]])

    def list_tasks() -> list[dict[str, object]]:
        response = next(responses, None)
        if isinstance(response, Exception):
            raise response
        if response is None:
            has_looked_again.set()
        return response or [ended]

    observer = TaskObserver(list_tasks)
    observer.start()
    with observer.follow():
        assert has_looked_again.wait(10)
    observer.stop()

    first, last = observer.transitions
    assert first.unseen_seconds == 0.0
    # Two polls failed.
    assert last.unseen_seconds >= 0.6
    assert last.time - last.unseen_seconds <= first.time


def test_a_service_is_polled_less_often_without_a_follower(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(observer_module, "_IDLE_POLL_SECONDS", 3600.0)
    looks: queue.Queue[None] = queue.Queue()

    def list_tasks() -> list[dict[str, object]]:
        looks.put(None)
        return []

    observer = TaskObserver(list_tasks)
    observer.start()
    with pytest.raises(queue.Empty):
        looks.get(timeout=0.5)
    with observer.follow():
        with observer.follow():
            looks.get(timeout=10)
        looks.get(timeout=10)
        looks.get(timeout=10)
    observer.stop()


def test_replacements_are_found_in_the_transitions() -> None:
    def seen(time: float, task: str, slot: int, state: str, desired: str = "running") -> Transition:
        return Transition(time, task, slot, "node", state, desired)

    transitions = [
        seen(0.0, "a1", 1, "running"),
        seen(0.0, "a2", 2, "running"),
        seen(1.0, "a1", 1, "running", "shutdown"),
        seen(1.5, "a1", 1, "shutdown", "shutdown"),
        seen(1.6, "b1", 1, "running"),
        seen(9.0, "b2", 2, "running"),
    ]
    assert replacements(transitions, 0.5, 5.0) == (Replacement("slot 1", 1.0, 1.6),)


@pytest.mark.parametrize(
    ("lost_at", "slots"), [(9.9, []), (10.05, ["slot 1"]), (12.0, []), (13.1, ["slot 2"]), (14.5, [])]
)
def test_a_loss_before_the_poll_that_shows_its_cause_belongs_to_the_replacement(
    lost_at: float, slots: list[str]
) -> None:
    """A task that is not drained dies within milliseconds, between two polls."""
    transitions = [
        Transition(1.0, "a1", 1, "n1", "running", "running"),
        Transition(1.0, "a2", 2, "n2", "running", "running"),
        Transition(10.25, "a1", 1, "n1", "shutdown", "shutdown", unseen_seconds=1.0),
        Transition(11.0, "b1", 1, "n1", "running", "running", unseen_seconds=0.25),
        Transition(13.25, "a2", 2, "n2", "shutdown", "shutdown", unseen_seconds=0.25),
        Transition(14.0, "b2", 2, "n2", "running", "running", unseen_seconds=0.25),
    ]
    update = Operation("update", 10.0, 15.0, replacements(transitions, 10.0, 15.0))

    assert slots_replaced_at(phase_at(split_into_phases(0.0, 20.0, [update]), lost_at), lost_at) == slots
    assert update.replacements[0].started == update.started


def test_a_listener_gets_the_tasks_and_a_removal_ends_them() -> None:
    polls: queue.Queue = queue.Queue()
    observer = TaskObserver(lambda: [TASK])
    observer.start()
    with observer.listen(polls.put):
        assert polls.get(timeout=10) == [TASK]
    observer.stop()

    observer.record_removal()

    assert [transition.state for transition in observer.transitions] == ["running", "removed"]
