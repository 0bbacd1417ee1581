"""Selects the rows on which a migration runs. Pure.

All rows come from one moment: rows of different tests could violate a new constraint that no real data does.
"""

from __future__ import annotations

import collections
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator

from pytest_swarm.checks.statements.kinds import SqlKind
from pytest_swarm.checks.statements.scripts import Place, ScriptStep, Transaction
from pytest_swarm.checks.statements.shapes import Shape

_ENOUGH_ROWS = 2
"""The number of rows that it takes to violate a unique index."""
_FAILED = ""
"""The key that counts a transaction's failed inserts. Later rows may have no parent, which fails the commit."""
_COMMIT = ScriptStep(Shape("COMMIT"), SqlKind.COMMIT, "COMMIT", is_judged=False)


def until_fullest(
    transactions: Callable[[], Iterable[Transaction]], wanted: Collection[str], failed: Collection[Place]
) -> Iterator[Transaction]:
    """Yield the writes from the last cleanup until the most `wanted` tables had rows, and commit them."""
    first, last = _period(transactions(), wanted, failed)
    for number, transaction in enumerate(transactions()):
        if first[0] <= number <= last[0]:
            steps = (step for index, step in enumerate(transaction.steps) if first <= (number, index) <= last)
            writes = [step for step in steps if not (step.shape.verb == "SELECT" and step.shape.sources)]
            yield transaction._replace(steps=[*writes, _COMMIT] if number == last[0] else writes)


def _period(
    transactions: Iterable[Transaction], wanted: Collection[str], failed: Collection[Place]
) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the first and the last step, each as the index of its transaction and its index there."""
    period = (0, 0), (-1, 0)
    start = best = (0, 0)
    copy = None
    judged = itertools.count()
    rows: collections.Counter[str] = collections.Counter()
    for number, transaction in enumerate(transactions):
        if transaction.copy != copy:
            copy = transaction.copy
            start = number, 0
            rows.clear()
        savepoints = [rows.copy()]
        is_committed = not transaction.is_explicit
        for index, (shape, kind, _, is_judged) in enumerate(transaction.steps):
            has_failed = is_judged and (next(judged), shape) in failed
            is_committed |= kind is SqlKind.COMMIT
            if shape.empties or shape.verb in ("DO", "CALL"):  # it may also delete the history of migrations
                start = number, index + 1
                rows.clear()
            elif shape.verb == "SAVEPOINT":
                savepoints.append(rows.copy())
            elif shape.verb == "RELEASE" and savepoints[1:]:
                savepoints.pop()
            elif shape.verb == "ROLLBACK" and transaction.is_explicit:
                rows = savepoints[-1].copy()
            elif shape.verb == "INSERT" and has_failed:
                rows[_FAILED] += transaction.is_explicit
            elif shape.verb == "INSERT" and shape.written in wanted and not rows[_FAILED]:
                rows[shape.written] += 1
                if (score := (sum(min(count, _ENOUGH_ROWS) for count in rows.values()), rows.total())) > best:
                    best = score
                    period = start, (number, index)
        del rows[_FAILED]
        if not is_committed:
            rows &= savepoints[0]
    return period
