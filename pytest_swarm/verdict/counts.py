"""Adds up the counts of a run's harms to the metrics that its budget limits. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Container, Hashable, Iterable, Mapping
from typing import NamedTuple

from pytest_swarm.analysis.metrics import AUDIT_KEYS, subject_key


class BudgetCount(NamedTuple):
    """A part of one metric."""

    key: str
    amount: float = 0
    names: Collection[Hashable] = ()
    """Each adds 1, however many harms have it."""
    has_default: bool = True
    """False if it fails only a budget that names the key: it is not confirmed, or another key counts it too."""
    subject: str = ""
    """The name under which a budget can accept it alone, such as a route."""


class RunMetrics(NamedTuple):
    figures: Mapping[str, float]
    """By budget key. A key that the run has not measured is absent."""
    without_default: Collection[str]


def measured(*keys: str) -> list[BudgetCount]:
    """Return the counts which say that these keys were measured. Without a harm, they are then 0."""
    return [BudgetCount(key, has_default=False) for key in keys]


def total(counts: Iterable[BudgetCount], named: Container[str] = ()) -> RunMetrics:
    """A key has its default if a count has that the budget has not `named`. The keys are in their declared order."""
    by_key = defaultdict(list)
    for count in counts:
        own = subject_key(count.key, count.subject)
        for key in dict.fromkeys([count.key, own]):
            by_key[key].append(count._replace(has_default=False) if own in named else count)
    order = {key: index for index, key in enumerate(AUDIT_KEYS)}
    figures = {}
    for key in sorted(by_key, key=lambda key: order.get(key.partition(".")[0], len(order))):
        names = {name for count in by_key[key] for name in count.names}
        figures[key] = sum(count.amount for count in by_key[key]) + len(names)
    return RunMetrics(figures, {key for key, own in by_key.items() if not any(count.has_default for count in own)})
