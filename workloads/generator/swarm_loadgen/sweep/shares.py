"""Divides the tasks of a large user class among users who run at once, as long as that changes no result."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from http import HTTPStatus

from swarm_loadgen.record import ANONYMOUS, ClientRecord
from swarm_loadgen.sweep.messages import Step, class_of
from swarm_loadgen.sweep.task_tree import Node
from swarm_loadgen.sweep.visitor import has_failed

_MIN_TASKS = 5  # per user
_MIN_SECONDS = 0.5  # per user
_MIN_SECONDS_WITH_SESSION = 10.0
_MAX_USERS_WITH_SESSION = 2
"""Each may take an account in each sweep, and lacks what the other's tasks have left in their session."""
_REJECTIONS = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)


class Shares:
    """Each user of a class gets a run of neighbouring tasks. `max_users` is the most for one class."""

    def __init__(self, max_users: int) -> None:
        self._max_users = max_users
        self._owners: dict[str, dict[str, int]] = {}
        """The number of each task's user, by class. It is empty for a class that is not divided."""
        self._undivided: list[Step] = []

    def count(self, tree: Node) -> int:
        return 1 + max(self._owners.get(tree.name, {}).values(), default=0)

    def owner(self, task: str) -> int:
        return self._owners.get(class_of(task), {}).get(task, 0)

    def others(self, tree: Node, number: int) -> list[str]:
        """Return the tasks that this user leaves to the others."""
        return [task for task, owner in self._owners.get(tree.name, {}).items() if owner != number]

    def divide(self, tree: Node, steps: Sequence[Step]) -> None:
        """Divide a class by the durations in its first sweep. Later calls have no effect."""
        if tree.name in self._owners:
            return
        steps = [step for step in steps if tree.contains(step.task)]
        self._undivided += steps
        seconds = {step.task: step.ended - step.began for step in steps if not step.is_cut}
        units = [(unit, sum(seconds.get(task, 0.0) for task in unit)) for unit in _units(tree)]
        total = sum(own for _, own in units)
        count = min(tree.task.fixed_count or self._max_users, self._max_users, len(units) // _MIN_TASKS)
        if _has_own_start(tree) or any(record.credentials != ANONYMOUS for step in steps for record in step.records):
            count = min(count, _MAX_USERS_WITH_SESSION, int(total / _MIN_SECONDS_WITH_SESSION))
        count = min(count, int(total / _MIN_SECONDS))
        owners = self._owners[tree.name] = {}
        elapsed = 0.0
        for unit, own in units if count > 1 else ():
            owners |= dict.fromkeys(unit, min(int(count * (elapsed + own / 2) / total), count - 1))
            elapsed += own

    def review(self, tree: Node, steps: Sequence[Step], skipped: Collection[str]) -> None:
        """End the division of a class if a task has done worse in these steps than in the first sweep."""
        silent = _senders(self._undivided) - _senders(steps) - set(skipped)
        failing = _failures(steps) - _failures(self._undivided)
        if any(map(tree.contains, silent | failing)):
            self._owners[tree.name] = {}

    def forbid(self) -> None:
        self._max_users = 1
        self._owners.clear()


def shows_limit(record: ClientRecord, response: object) -> bool:
    """Whether the application limits its clients. Several users at once could then get the load rejected."""
    headers = getattr(response, "headers", None)
    names = headers if isinstance(headers, Mapping) else ()
    return record.status in _REJECTIONS or any("ratelimit" in str(name).lower().replace("-", "") for name in names)


def _units(node: Node) -> Iterator[list[str]]:
    """Yield the tasks that must stay together: those of a sequence, or a single one."""
    if node.children is None or node.is_sequence:
        yield list(node.task_names())
        return
    for child in node.children:
        yield from _units(child)


def _has_own_start(node: Node) -> bool:
    if node.children is None:
        return False
    is_own = any(not start.__module__.startswith("locust.") for start in (node.task.__init__, node.task.on_start))
    return is_own or any(map(_has_own_start, node.children))


def _senders(steps: Sequence[Step]) -> set[str]:
    return {step.task for step in steps if step.records}


def _failures(steps: Sequence[Step]) -> set[str]:
    return {step.task for step in steps if step.is_cut or step.lacks_login or has_failed(step)}
