"""Lists the tasks of a user class, with those of its task sets, without their weights."""

from __future__ import annotations

import dataclasses
import dis
import inspect
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from locust import SequentialTaskSet, TaskSet

_NAME_LOADS = frozenset({"LOAD_GLOBAL", "LOAD_DEREF", "LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR", "IMPORT_NAME"})
_SILENT_NAMES = frozenset({"interrupt", "StopUser", "user", "parent", "print"})


@dataclasses.dataclass(frozen=True, eq=False)
class Node:
    """A task, or a user class or task set with its `children`. A name such as `Buyer.Checkout.pay` is unique."""

    name: str
    task: Any
    children: Sequence[Node] | None = None

    @property
    def is_sequence(self) -> bool:
        return self.children is not None and issubclass(self.task, SequentialTaskSet)

    @property
    def is_silent(self) -> bool:
        """Whether it is a task that cannot send a request, such as one that only leaves its set."""
        if not inspect.isfunction(self.task):
            return False
        code = self.task.__code__
        names = {operation.argval for operation in dis.get_instructions(code) if operation.opname in _NAME_LOADS}
        # An inner function or a further argument may hide any call.
        return names <= _SILENT_NAMES and code.co_argcount == 1 and not any(map(inspect.iscode, code.co_consts))

    def is_skipped(self, skipped: Collection[str]) -> bool:
        """Return whether this node is skipped, or all of its tasks are."""
        names = list(self.task_names())
        # A user class or a set without any task may do all its work in `on_start`, so it runs.
        return self.name in skipped or (bool(names) and all(name in skipped for name in names))

    def contains(self, task: str) -> bool:
        """Whether it is this task, or has it at any depth."""
        return task == self.name or task.startswith(f"{self.name}.")

    def task_names(self) -> Iterator[str]:
        if self.children is None and not self.is_silent:
            yield self.name
        for child in dict.fromkeys(self.children or ()):
            yield from child.task_names()


def tree_of(holder: Any, name: str, parents: Sequence[type] = ()) -> Node:
    """A sequence keeps its repetitions. A task set that contains itself is listed once."""
    tasks = [task for task in _tasks_of(holder) if task not in (holder, *parents)]
    nodes = {}
    uses = Counter[str]()
    for task in dict.fromkeys(tasks):
        own = getattr(task, "__name__", type(task).__name__)
        uses[own] += 1
        path = f"{name}.{own}" if uses[own] == 1 else f"{name}.{own}#{uses[own]}"
        is_set = isinstance(task, type) and issubclass(task, TaskSet)
        nodes[task] = tree_of(task, path, [*parents, holder]) if is_set else Node(path, task)
    if issubclass(holder, SequentialTaskSet):
        return Node(name, holder, [nodes[task] for task in tasks])
    # A silent task would only end the session that a returning user is there to test, unless it leads to an `on_stop`.
    has_on_stop = issubclass(holder, TaskSet) and holder.on_stop is not TaskSet.on_stop
    useful = [node for node in nodes.values() if has_on_stop or not node.is_silent]
    return Node(name, holder, useful or list(nodes.values()))


def _tasks_of(holder: Any) -> list[Any]:
    """A MarkovTaskSet has no `tasks`, but methods with transitions."""
    of_chain = [member for member in vars(holder).values() if callable(member) and hasattr(member, "transitions")]
    return [*holder.tasks, *of_chain]
