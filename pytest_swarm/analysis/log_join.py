"""Joins the client's records with the service log, which makes the entries of a ledger. Pure."""

from __future__ import annotations

import itertools
import operator
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import FINISHED, RECEIVED, Entry, ServerEvent
from pytest_swarm.analysis.phases import Phase, phase_at
from swarm_loadgen.record import ANSWERED, DUPLICATE, ClientRecord


def join(
    records: Sequence[ClientRecord],
    events: Iterable[ServerEvent],
    phases: Sequence[Phase],
    led_to: Mapping[str, TaskPlace],
) -> Iterator[Entry]:
    """Yield the entry of each record. The records must be sorted by id."""
    log = sorted(events, key=operator.attrgetter("request_id"))
    is_logged = bool(log) and any(_events_by_record(records, log))
    by_record = _events_by_record(records, log) if is_logged else itertools.repeat((), len(records))
    for record, own in zip(records, by_record, strict=True):
        received, finished = _by_event(own) if own else ((), ())
        # A lost request stays lost, however often the service finished it.
        is_duplicate = len(finished) > 1 and record.request_class == ANSWERED
        yield Entry(
            record,
            DUPLICATE if is_duplicate else record.request_class,
            phase_at(phases, record.scheduled),
            phase_at(phases, record.finished),
            received,
            finished,
            is_logged,
            led_to.get(record.request_id) if led_to else None,
        )


def _by_event(events: Sequence[ServerEvent]) -> tuple[tuple[ServerEvent, ...], tuple[ServerEvent, ...]]:
    """Return the `received` and the `finished` events of one request."""
    if len(events) == 2 and events[0].event == RECEIVED and events[1].event == FINISHED:
        return (events[0],), (events[1],)
    # A log line may be read twice, live and again at the end: equal events count once.
    log = sorted(dict.fromkeys(events), key=lambda event: (event.time, event.task))
    return tuple(line for line in log if line.event == RECEIVED), tuple(line for line in log if line.event == FINISHED)


def _events_by_record(records: Sequence[ClientRecord], log: Sequence[ServerEvent]) -> Iterator[Sequence[ServerEvent]]:
    """Yield the events of each record. Both are sorted by id, so no index is needed."""
    start = end = 0
    for record in records:
        if end < len(log):
            request_id = record.request_id
            while end < len(log) and log[end].request_id <= request_id:
                if log[end].request_id < request_id:
                    start += 1
                end += 1
        yield log[start:end]
        start = end
