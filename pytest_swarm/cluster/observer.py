"""Watches a service's tasks and remembers each change of state.

Each look costs the managers and this process ten milliseconds. So a service is looked at once a second, and five times
while somebody follows it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.analysis.task_lifetimes import Transition

_POLL_SECONDS = 0.2
_REST_SECONDS = 1.0

Tasks = Sequence[Mapping[str, Any]]
Follower = Callable[[Tasks], None]


class TaskObserver:
    """Polls `list_tasks` on a thread of its own, until `stop`. A poll that fails is skipped."""

    def __init__(self, list_tasks: Callable[[], Tasks]) -> None:
        self._list_tasks = list_tasks
        self._followers: list[Follower | None] = []
        self._last: dict[str, Transition] = {}
        self._looked = math.inf
        """When the last look that saw anything began."""
        self._transitions: list[Transition] = []
        self._stopped = False
        self._woken = threading.Event()
        self._thread = threading.Thread(target=self._run, name="task-observer", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped = True
        self._woken.set()
        self._thread.join(timeout=5.0)

    @contextlib.contextmanager
    def follow(self, follower: Follower | None = None) -> Iterator[None]:
        """Look at once, and often until the block ends. A follower is told of all tasks, on the observer's own thread.

        It may be told once more after that.
        """
        self._followers.append(follower)
        self._woken.set()
        try:
            yield
        finally:
            self._followers.remove(follower)

    @property
    def transitions(self) -> tuple[Transition, ...]:
        return tuple(self._transitions)

    def _run(self) -> None:
        from docker.errors import DockerException, NotFound

        while not self._pause():
            began = time.time()
            try:
                tasks = self._list_tasks()
            except NotFound:
                tasks = ()  # the service was removed, and its tasks with it
            except (DockerException, OSError):
                # A leader may be changing; the next poll sees what this one missed.
                continue
            self._note(tasks, time.time())
            self._looked = began
            for follower in filter(None, tuple(self._followers)):
                follower(tasks)

    def _pause(self) -> bool:
        """Wait for the next look; whether there is to be none."""
        self._woken.wait(_POLL_SECONDS if self._followers else _REST_SECONDS)
        self._woken.clear()
        return self._stopped

    def _note(self, tasks: Tasks, now: float) -> None:
        unseen = max(0.0, now - self._looked)
        for task in tasks:
            states = (str(task["Status"]["State"]), str(task["DesiredState"]))
            last = self._last.get(task["ID"])
            if last is None or (last.state, last.desired) != states:
                slot, node = int(task.get("Slot") or 0), task.get("NodeID") or ""
                self._add(Transition(now, task["ID"], slot, node, *states, unseen_seconds=unseen))
        listed = {task["ID"] for task in tasks}
        for last in tuple(self._last.values()):
            if last.state == "running" and last.task not in listed:
                gone = dataclasses.replace(last, time=now, state="removed", desired="remove", unseen_seconds=unseen)
                self._add(gone)

    def _add(self, transition: Transition) -> None:
        self._last[transition.task] = transition
        self._transitions.append(transition)


def replacements(transitions: Sequence[Transition], started: float, finished: float) -> tuple[Replacement, ...]:
    """Find in a span of time the slots that changed tasks: from the first sign of either task to the last."""
    tasks_before = {each.task for each in transitions if each.time < started}
    spans: dict[int, list[float]] = {}
    new_tasks: dict[int, str] = {}
    for each in transitions:
        if started <= each.time <= finished:
            spans.setdefault(each.slot, []).append(each.time)
            if each.task not in tasks_before:
                new_tasks[each.slot] = each.task
    return tuple(
        Replacement(f"slot {slot}", min(spans[slot]), max(spans[slot]), task)
        for slot, task in sorted(new_tasks.items())
    )
