"""Polls a service's tasks and records each state change.

A poll costs the managers and this process ten milliseconds, so the fast rate is used only on demand.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import re
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.analysis.task_lifetimes import Drain, Transition
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.cluster.services.service_spec import version_of_tasks
from pytest_swarm.runtime import clock

_FAST_POLL_SECONDS = 0.2
_IDLE_POLL_SECONDS = 1.0
_FINAL_STATES = ("complete", "shutdown", "failed", "rejected", "orphaned", "removed")
_DRAIN_CLAUSE = re.compile(r"(?:announced the close of|stopped waiting for) (\d+) (busy |idle |)connection")

Tasks = Sequence[Mapping[str, Any]]
Follower = Callable[[Tasks], None]


class TaskObserver:
    """Polls `list_tasks` in a background thread until `stop`. A failed poll is skipped."""

    def __init__(self, list_tasks: Callable[[], Tasks]) -> None:
        self._list_tasks = list_tasks
        self._followers: list[Follower | None] = []
        self._listeners: list[Follower] = []
        self._is_changing = False
        self._latest: dict[str, Transition] = {}
        self._last_poll = math.inf  # when the last successful poll began
        self.polled = 0.0
        """When the last successful poll ended, which is the time of its transitions."""
        self._transitions: list[Transition] = []
        self._stopped = False
        self._wake = threading.Event()
        self._thread = threading.Thread(target=self._run, name="task-observer", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped = True
        self._wake.set()
        self._thread.join(timeout=5.0)

    @contextlib.contextmanager
    def follow(self, follower: Follower | None = None) -> Iterator[None]:
        """Poll now, and at the fast rate until the block ends.

        `follower` is called with all tasks on the observer's thread, possibly once more after the block.
        """
        self._followers.append(follower)
        self._wake.set()
        try:
            yield
        finally:
            self._followers.remove(follower)

    @contextlib.contextmanager
    def listen(self, listener: Follower) -> Iterator[None]:
        """As `follow`, but poll at the fast rate only while a task is starting or stopping."""
        self._listeners.append(listener)
        self._wake.set()
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def record_removal(self) -> None:
        """End the tasks of a removed service, after `stop`."""
        self._record((), clock.now())

    @property
    def transitions(self) -> tuple[Transition, ...]:
        return tuple(self._transitions)

    def poll(self) -> None:
        """Read the tasks once, record their changes, and call the followers."""
        from docker.errors import DockerException, NotFound

        began = clock.now()
        try:
            tasks = self._list_tasks()
        except NotFound:
            tasks = ()  # the service was removed, and its tasks with it
        except (DockerException, OSError):
            return  # the leader may be changing; the next poll sees what this one missed
        self.polled = clock.now()
        self._record(tasks, self.polled)
        self._last_poll = began
        for follower in filter(None, (*self._followers, *self._listeners)):
            follower(tasks)

    def _run(self) -> None:
        while True:
            is_fast = self._followers or (self._listeners and self._is_changing)
            self._wake.wait(_FAST_POLL_SECONDS if is_fast else _IDLE_POLL_SECONDS)
            self._wake.clear()
            if self._stopped:
                return
            self.poll()

    def _record(self, tasks: Tasks, now: float) -> None:
        unseen = max(0.0, now - self._last_poll)
        for task in tasks:
            states = (str(task["Status"]["State"]), str(task["DesiredState"]))
            last = self._latest.get(task["ID"])
            if last is None or (last.state, last.desired) != states:
                self._add(_with_drain(_transition_of(task, now, unseen), task["Status"]))
            elif last.state == "running":  # a removed task may never be seen in its last state
                self._latest[last.task] = _with_drain(last, task["Status"])
        self._is_changing = any(
            (task["Status"]["State"] == "running") != (task["DesiredState"] == "running") for task in tasks
        )
        listed = {task["ID"] for task in tasks}
        for last in tuple(self._latest.values()):
            if last.state not in _FINAL_STATES and last.task not in listed:
                removed = dataclasses.replace(last, state="removed", desired="remove", reported=None)
                self._add(dataclasses.replace(removed, time=now, unseen_seconds=unseen))

    def _add(self, transition: Transition) -> None:
        self._latest[transition.task] = transition
        self._transitions.append(transition)


def _transition_of(task: Mapping[str, Any], now: float, unseen: float) -> Transition:
    created = task.get("CreatedAt")
    reported = task["Status"].get("Timestamp")
    return Transition(
        now,
        task["ID"],
        int(task.get("Slot") or 0),
        task.get("NodeID") or "",
        str(task["Status"]["State"]),
        str(task["DesiredState"]),
        unseen_seconds=unseen,
        version=version_of_tasks(task.get("Spec") or {}),
        created=parse_timestamp(created) if created else None,
        reported=parse_timestamp(reported) if reported else None,
    )


def _with_drain(transition: Transition, status: Mapping[str, Any]) -> Transition:
    """The Engine API has no fields for a drain, so `swarmd` adds clauses to the task's error and message."""
    has_timed_out = any(error.startswith("drain timeout: ") for error in (status.get("Err") or "").split("; "))
    counts = {kind.strip() or "announced": int(n) for n, kind in _DRAIN_CLAUSE.findall(status.get("Message") or "")}
    return dataclasses.replace(transition, drain_timed_out=has_timed_out, drain=Drain(**counts))


def replacements(transitions: Sequence[Transition], started: float, finished: float) -> tuple[Replacement, ...]:
    """Return the slots that got a new task in an interval, each from its first state change to its last.

    A change is seen up to a poll late, when its requests are already lost, so it counts from the previous poll.
    """
    old_tasks = {change.task for change in transitions if change.time < started}
    within = [change for change in transitions if started <= change.time <= finished]
    began = {change.slot: max(started, change.time - change.unseen_seconds) for change in reversed(within)}
    ended = {change.slot: change.time for change in within}
    new_tasks = {change.slot: change.task for change in within if change.task not in old_tasks}
    return tuple(Replacement(f"slot {slot}", began[slot], ended[slot], new_tasks[slot]) for slot in sorted(new_tasks))
