"""Checks whether a history is linearizable.

The algorithm is Wing and Gong's, with Lowe's memoization of visited configurations ("Testing for linearizability",
2017), as in Knossos and Porcupine; no Python package implements it. Linearizability is compositional, so each object is
checked separately.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial

from tests.consistency.history import NEVER, Action, FailureReason, Operation, Outcome, by_key
from tests.consistency.register import Impossible, State, after

CONFIGURATIONS_MAX = 300_000
"""The number of configurations explored per object before the search is aborted: a few seconds of work."""

Step = Callable[[State, Operation], State]


class Verdict(StrEnum):
    """Ordered from best to worst. `UNKNOWN` means that the search was aborted."""

    VALID = "valid"
    UNKNOWN = "unknown"
    INVALID_READ = "invalid read"
    """The writes and the final state are linearizable, but some responses are not: stale or dirty reads."""
    VERSION_REGRESSED = "version regressed"
    BROKEN = "broken"
    """A write was lost or applied twice, or two conflicting writes were acknowledged."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A violation in one object's history."""

    key: str
    verdict: Verdict
    violations: tuple[Operation, ...]
    """The operations that cannot be linearized."""
    state: State = None
    """The object's value at the end of the longest linearizable prefix."""
    around: tuple[Operation, ...] = ()
    """The object's operations around the first violation."""

    def __str__(self) -> str:
        held = (
            f"; the object held {self.state or 'nothing'} before these operations"
            if self.verdict is Verdict.BROKEN
            else ""
        )
        lines = [f"{self.key}: {self.verdict}{held}"]
        lines += [f"  ! {operation}" for operation in self.violations]
        lines += [f"    {operation}" for operation in self.around if operation not in self.violations]
        return "\n".join(lines)


@dataclass(frozen=True, slots=True)
class _FailedSearch:
    """A failed search, with the longest linearizable prefix that it found."""

    aborted: bool
    done: int = 0
    """The linearized operations, as a bit set."""
    state: State = None


def check(
    history: Iterable[Operation],
    *,
    only_clients_write: Callable[[str], bool] = lambda key: True,
    initial: Callable[[str], State] = lambda key: None,
    limit: int = CONFIGURATIONS_MAX,
) -> list[Finding]:
    """Return the violations in the history, at most one per object.

    Both callables take an object's key: `only_clients_write` is explained at `register.after`, and `initial` returns
    the object's initial value.
    """
    findings = []
    for key, operations in by_key(history).items():
        step: Step = partial(after, only_clients_write=only_clients_write(key))
        findings.append(_check_object(key, operations, initial(key), step, limit))
    return [finding for finding in findings if finding is not None]


def two_leaders(terms: Iterable[tuple[int, str]]) -> dict[int, list[str]]:
    """From (term, leader) pairs, return the terms that had more than one leader."""
    leaders: dict[int, dict[str, None]] = {}
    for term, name in terms:
        leaders.setdefault(term, {})[name] = None
    return {term: list(names) for term, names in leaders.items() if len(names) > 1}


def _check_object(key: str, operations: Sequence[Operation], initial: State, step: Step, limit: int) -> Finding | None:
    informative = [operation for operation in operations if operation.reason is not FailureReason.NOT_SERVED]
    failure = _search(informative, initial, step, limit)
    if failure is None:
        return _check_versions(key, informative)
    violation = _first_remaining(informative, failure)
    finding = Finding(key, Verdict.UNKNOWN, (violation,), failure.state, _around(operations, violation))
    if failure.aborted:
        return finding
    wrong = _invalid_reads(informative, initial, step, limit)
    if not wrong:
        return replace(finding, verdict=Verdict.BROKEN)
    return Finding(key, Verdict.INVALID_READ, wrong, around=_around(operations, wrong[0]))


def _invalid_reads(
    operations: Sequence[Operation], initial: State, step: Step, limit: int
) -> tuple[Operation, ...] | None:
    """The read-only operations whose removal makes the history linearizable; None if that is not enough.

    Later responses are trusted over earlier ones, because a stale response is soon contradicted.
    """
    kept = [operation for operation in operations if not _is_droppable_read(operation)]
    if _search(kept, initial, step, limit) is not None:
        return None
    wrong = []
    for operation in reversed([operation for operation in operations if _is_droppable_read(operation)]):
        tried = sorted([*kept, operation], key=lambda each: each.invoked)
        if _search(tried, initial, step, limit) is None:
            kept = tried
        else:
            wrong.append(operation)
    return tuple(reversed(wrong))


def _is_droppable_read(operation: Operation) -> bool:
    return operation.changes_nothing and not operation.is_final


def _search(operations: Sequence[Operation], initial: State, step: Step, limit: int) -> _FailedSearch | None:
    """Search for a linearization of the operations, which are in invocation order. Returns None if there is one."""
    required = sum(1 << number for number, o in enumerate(operations) if o.outcome is not Outcome.INFO)
    furthest = _FailedSearch(False, 0, initial)
    seen = {(0, initial)}
    branches = [_successors(operations, 0, initial, step)]
    if not required:
        return None
    while branches:
        successor = next(branches[-1], None)
        if successor is None:
            branches.pop()
            continue
        if successor in seen:
            continue
        seen.add(successor)
        done, state = successor
        if done & required == required:
            return None
        if len(seen) > limit:
            return _FailedSearch(True, furthest.done, furthest.state)
        if (done & required).bit_count() > (furthest.done & required).bit_count():
            furthest = _FailedSearch(False, done, state)
        branches.append(_successors(operations, done, state, step))
    return furthest


def _successors(operations: Sequence[Operation], done: int, state: State, step: Step) -> Iterator[tuple[int, State]]:
    """The configurations after one more operation, the likely ones first."""
    indeterminate: dict[tuple[Action, State, State], tuple[int, State]] = {}
    determinate = []
    for number in _minimal_operations(operations, done):
        operation = operations[number]
        try:
            changed = step(state, operation)
        except Impossible:
            continue
        successor = (done | 1 << number, changed)
        if operation.outcome is not Outcome.INFO:
            if operation.changes_nothing:
                # A read-only operation that is valid here need not be tried at any other position.
                yield successor
                return
            determinate.append(successor)
        else:
            # Of equivalent indeterminate operations, trying the first is enough.
            indeterminate.setdefault((operation.action, operation.expected, operation.value), successor)
    yield from determinate
    yield from indeterminate.values()


def _minimal_operations(operations: Sequence[Operation], done: int) -> Iterator[int]:
    """The operations that can be linearized next: those invoked before any remaining operation completed."""
    first_completion = NEVER
    for number, operation in enumerate(operations):
        if done >> number & 1:
            continue
        if operation.invoked > first_completion:
            return
        first_completion = min(first_completion, operation.completed)
        yield number


def _remaining(operations: Sequence[Operation], failure: _FailedSearch) -> list[Operation]:
    left = [
        o for number, o in enumerate(operations) if not failure.done >> number & 1 and o.outcome is not Outcome.INFO
    ]
    return sorted(left, key=lambda operation: operation.completed)


def _first_remaining(operations: Sequence[Operation], failure: _FailedSearch) -> Operation:
    return _remaining(operations, failure)[0]


def _around(
    operations: Sequence[Operation], violation: Operation, before: int = 12, later: int = 3
) -> tuple[Operation, ...]:
    position = operations.index(violation)
    return tuple(operations[max(position - before, 0) : position + later + 1])


def _check_versions(key: str, operations: Sequence[Operation]) -> Finding | None:
    """Versions are monotonic: a later operation sees no older version, and a newer one after an accepted update."""
    known: list[tuple[float, int, Operation]] = []
    for operation in operations:
        if operation.outcome is not Outcome.OK or operation.version is None:
            continue
        for completed, at_least, earlier in known:
            if completed < operation.invoked and operation.version < at_least:
                around = _around(operations, operation)
                return Finding(key, Verdict.VERSION_REGRESSED, (earlier, operation), operation.expected, around)
        newer = operation.version + (operation.action is Action.UPDATE)
        known.append((operation.completed, newer, operation))
    return None
