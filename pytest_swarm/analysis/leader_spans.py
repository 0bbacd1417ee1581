"""Which manager led the swarm over time. Pure.

All times are seconds since the epoch.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.metrics import FAILOVER_KEY

_INJECTION_SECONDS = 1.0
"""A fault counts from when its injection began, and the leader may respond for this long after that."""


@dataclasses.dataclass(frozen=True)
class Term:
    """The first and the last poll that showed one leader without an interruption."""

    node: str
    first_seen: float
    last_seen: float
    has_ended: bool = False
    """Whether a later poll has shown no leader."""


@dataclasses.dataclass(frozen=True)
class LeaderSpan:
    """`node` is empty while no manager reported a leader."""

    node: str
    started: float
    finished: float


def end_of(term: Term, elected: float, fault_starts: Sequence[float]) -> float:
    """Return when an interrupted term ended: with the fault that began then, or else with its last poll."""
    earliest = max(term.last_seen - _INJECTION_SECONDS, term.first_seen)
    return min((start for start in fault_starts if earliest <= start <= elected), default=term.last_seen)


def leader_spans(terms: Sequence[Term], fault_starts: Sequence[float]) -> Iterator[LeaderSpan]:
    """Yield the leaders, and the times between them. A term that was interrupted lasted until the next fault."""
    if terms and fault_starts and min(fault_starts) < terms[0].first_seen:
        yield LeaderSpan("", min(fault_starts), terms[0].first_seen)
    for term, following in itertools.zip_longest(terms, terms[1:]):
        if following is None and not term.has_ended:
            yield LeaderSpan(term.node, term.first_seen, math.inf)
            return
        elected = following.first_seen if following else math.inf
        ended = end_of(term, elected, fault_starts)
        yield LeaderSpan(term.node, term.first_seen, ended)
        yield LeaderSpan("", ended, elected)


def awaits_election(budget: Budget, *, is_settled: bool) -> bool:
    """Whether a failover may be in progress that must end before the budget can judge it."""
    return FAILOVER_KEY in budget.limits and not is_settled
