"""The state of a broker's queues during a watch, and the rules that compare two watches. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple


class QueueName(NamedTuple):
    service: str
    """The broker's name in the Compose file."""
    name: str
    """The queue's name, with its database or virtual host unless that is the default."""


class QueueState(NamedTuple):
    waiting: int
    """The number of messages that are waiting now."""
    has_grown: bool
    """Whether messages have arrived since the watch began, and are still waiting."""
    is_consumed: bool
    """Whether a client has taken, or tried to take, messages since the watch began."""


Queues = Mapping[QueueName, QueueState]


def abandoned(before: Queues, now: Queues) -> list[QueueName]:
    """Return the queues that were consumed before, and now only grow."""
    return [name for name in _only_growing(now) if name in before and before[name].is_consumed]


def unconsumed(before: Queues, now: Queues) -> list[QueueName]:
    """Return the queues that were not known before, and now only grow."""
    return [name for name in _only_growing(now) if name not in before]


def merged(states: Iterable[tuple[QueueName, QueueState]]) -> Queues:
    """Join the queues that share a name: the priorities of one queue, or names that differ only in a masked id."""
    queues: dict[QueueName, QueueState] = {}
    for name, state in states:
        other = queues.get(name, QueueState(0, False, False))
        queues[name] = QueueState(
            waiting=state.waiting + other.waiting,
            has_grown=state.has_grown or other.has_grown,
            is_consumed=state.is_consumed or other.is_consumed,
        )
    return queues


def _only_growing(queues: Queues) -> list[QueueName]:
    return sorted(name for name, state in queues.items() if state.has_grown and not state.is_consumed)
