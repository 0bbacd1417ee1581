"""Turns the records that were read back into rows. Pure.

Users delete records, records expire, and a list has pages. All that also affects those from before the release, or
those from after it. So a way of reading is a witness only if it finds both.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject
from pytest_swarm.analysis.audits.release.states import State
from swarm_loadgen.sweep.messages import ReadRecord

UNREADABLE = "unreadable"
_MIN_STEADY = 2


def rows_of(reads: Sequence[ReadRecord], state_at: Callable[[float], State | None], last: State) -> Iterator[Row]:
    """`last` is the state in which the stack has ended. Yield the rows of each route's way that misses the most."""
    ways: dict[tuple[str, str], dict[State | None, list[bool]]] = defaultdict(lambda: defaultdict(list))
    for read in reads:
        ways[read.route, read.way][state_at(read.created)].append(read.is_found)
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


def _finds_all(results: Sequence[bool]) -> bool:
    return len(results) >= _MIN_STEADY and all(results)


def _during(results: dict[State | None, list[bool]], last: State) -> list[bool]:
    return [is_found for state, own in results.items() if state not in (None, State.OLD, last) for is_found in own]
