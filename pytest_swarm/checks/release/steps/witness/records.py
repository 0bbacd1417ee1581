"""Turns the records that were read back into rows. Pure.

Users delete records, records expire, and a list has pages. All that also affects those from before the release, or
those from after it. So a way of reading is a witness only if it finds both.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.experiments import OldRecords
from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject
from pytest_swarm.analysis.audits.release.states import State
from swarm_loadgen.sweep.messages import ReadRecord

UNREADABLE = "unreadable"
_MIN_STEADY = 2
_ByState = dict[State | None, list[ReadRecord]]


def rows_of(reads: Sequence[ReadRecord], state_at: Callable[[float], State | None], last: State) -> Iterator[Row]:
    """`last` is the state in which the stack has ended. Yield the rows of each route's way that misses the most."""
    ways = _by_way(reads, state_at)
    witnesses = {way: own for way, own in ways.items() if all(_finds_all(own[state]) for state in (State.OLD, last))}
    for route in dict.fromkeys(route for route, _ in witnesses):
        own_ways = [way for way in witnesses if way[0] == route]
        way = min(own_ways, key=lambda way: -_during(witnesses[way], last).count(False))
        during = _during(witnesses[way], last)
        subject = Subject(Aspect.STORE, route)
        yield Row(State.OLD, subject, attempts=len(witnesses[way][State.OLD]) + len(witnesses[way][last]))
        missing = during.count(False)
        text = f"{missing} of {len(during)} records that it created during the release are not found by {way[1]}"
        # From the first missing one on, because the loss may affect only a short period.
        for is_found in during[during.index(False) if missing else 0 :]:
            yield Row(last, subject, attempts=1)
            yield from () if is_found else [Row(last, subject, 0, 1, UNREADABLE, Example(text))]


def old_records(reads: Sequence[ReadRecord], state_at: Callable[[float], State | None]) -> Iterator[OldRecords]:
    """Yield each way of reading that fails on all records from before the release, and on none from after it."""
    for (route, _), own in _by_way(reads, state_at).items():
        old, new = own[State.OLD], own[State.NEW]
        statuses = {read.status for read in old}
        if len(old) >= _MIN_STEADY and len(statuses) == 1 and min(statuses) >= 500 and _finds_all(new):
            yield OldRecords(route, min(statuses), len(old), len(new))


def _by_way(reads: Sequence[ReadRecord], state_at: Callable[[float], State | None]) -> dict[tuple[str, str], _ByState]:
    ways: dict[tuple[str, str], _ByState] = defaultdict(lambda: defaultdict(list))
    for read in reads:
        ways[read.route, read.way][state_at(read.created)].append(read)
    return ways


def _finds_all(reads: Sequence[ReadRecord]) -> bool:
    return len(reads) >= _MIN_STEADY and all(read.is_found for read in reads)


def _during(reads: _ByState, last: State) -> list[bool]:
    return [read.is_found for state, own in reads.items() if state not in (None, State.OLD, last) for read in own]
