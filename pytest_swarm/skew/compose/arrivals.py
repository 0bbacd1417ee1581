"""Observes whether requests to an entrance arrive at a service that the release changes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_swarm.skew.compose.containers import Task
from pytest_swarm.skew.compose.sockets import was_called
from pytest_swarm.skew.compose.stack import Stack


class Arrivals:
    """`path` has the entrance first. Create this once it is ready, so that probes and healthchecks do not count."""

    def __init__(self, stack: Stack, path: Sequence[Task]) -> None:
        self._stack = stack
        changed = [task for task in path if task.template.is_new is not None]
        # Workers and migrations receive no requests.
        self._has_any = not changed or path[0] in changed
        self._before = {} if self._has_any else {task: stack.sockets_of(task) for task in changed}

    def has_any(self, callers: Iterable[Task]) -> bool:
        """Whether one of the unchanged `callers` has passed on a request so far."""
        if not self._has_any:
            addresses = {each for task in callers if task.template.is_new is None for each in task.addresses}
            self._has_any = any(
                was_called(before, self._stack.sockets_of(task), addresses) for task, before in self._before.items()
            )
        return self._has_any
