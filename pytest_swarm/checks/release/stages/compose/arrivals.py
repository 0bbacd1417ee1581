"""Observes whether requests to an entrance arrive at a service that the release changes."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pytest_swarm.checks.release.stages.compose.containers import Task
from pytest_swarm.checks.release.stages.compose.sockets import was_called
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack


class RequestArrivals:
    """Tracks which changed services on a request path have been called. `path` begins with the entrance.

    Create it once the path is ready, so that probes and healthchecks do not count.
    """

    def __init__(self, stack: ComposeStack, path: Sequence[Task]) -> None:
        self._stack = stack
        self._changed = [task for task in path if task.template.is_new is not None]
        self._waiting = {task: stack.sockets_of(task) for task in self._changed if task is not path[0]}

    def has_any(self, callers: Collection[Task]) -> bool:
        """Whether a changed service has received a request so far. Records which ones in `stack.reached`."""
        # A call between changed services counts only once a request has arrived at the caller.
        while called := [task for task in self._waiting if self._was_called(task, callers)]:
            self._waiting = {task: before for task, before in self._waiting.items() if task not in called}
        reached = self._stack.reached
        for task in self._changed:
            reached[task.template] = reached.get(task.template, False) or task not in self._waiting
        # Workers and migrations receive no requests.
        return not self._changed or len(self._waiting) < len(self._changed)

    def _was_called(self, task: Task, callers: Collection[Task]) -> bool:
        passing = (caller for caller in callers if caller.template.is_new is None or caller in self._changed)
        addresses = {address for caller in passing if caller not in self._waiting for address in caller.addresses}
        return was_called(self._waiting[task], self._stack.sockets_of(task), addresses)
