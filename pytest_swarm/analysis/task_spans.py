"""Derives which task ran on which node, and when, from the observed state transitions. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.moments import task_end
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import TaskLifetime, Transition, lifetimes_of


@dataclasses.dataclass(frozen=True)
class TaskSpan:
    """The time in which a task ran on its node, in seconds since the epoch. `finished` is infinite if it still does."""

    node: str
    task: str
    """Such as `web.1.k3id8cs7epkf7pm1wfsp41ea3`; the task of a global service has no slot."""
    started: float
    finished: float
    ending: str = ""
    """How it ended, such as `died with its node`."""


def spans_of(
    service: str, transitions: Sequence[Transition], node_names: Mapping[str, str], operations: Sequence[Operation]
) -> Iterator[TaskSpan]:
    """Yield a span for each task that reached the state running. A node that `node_names` lacks keeps its ID."""
    node_ids = {transition.task: transition.node for transition in transitions if transition.node}
    for lifetime in lifetimes_of(transitions):
        node_id = node_ids.get(lifetime.task, "")
        node = node_names.get(node_id, node_id)
        name = f"{service}.{lifetime.slot}.{lifetime.task}" if lifetime.slot else f"{service}.{lifetime.task}"
        finished = task_end(node, lifetime.started, lifetime.finished, operations)
        yield TaskSpan(node, name, lifetime.started, finished, _ending(lifetime, finished))


def _ending(lifetime: TaskLifetime, finished: float) -> str:
    if finished == math.inf:
        return ""
    if finished < lifetime.finished:
        return "died with its node"
    return "exited" if lifetime.has_failed else "stopped"
