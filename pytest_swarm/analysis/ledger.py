"""The ledger of a run: what became of every single request, from the client's records and the service's log. Pure.

Each request is in one class. The client decides which, with these exceptions:

- An answer that does not name its version is an http-error if others do: something else than the service sent it.
- So is one that asks for a login, shows an error or is rejected by browsers, if those before the change did not.
- A request that was answered, but that the service finished twice, is a duplicate.

Counts are integers. Nothing is rounded into a percentage.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.changes import Change, compare, without_broken_links
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import FINISHED, RECEIVED, Entry, ServerEvent
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.kinds import UNVERSIONED, format_kinds
from pytest_swarm.analysis.phases import Phase, phase_at
from pytest_swarm.analysis.rejections import rejection_notes
from swarm_loadgen.reading_limits import limit_notes
from swarm_loadgen.record import (
    ANSWERED,
    CLASSES,
    DUPLICATE,
    HTTP_ERROR,
    LOST_CLASSES,
    UNSENT,
    ClientRecord,
    Instant,
)

# How late a line of the service's log may arrive on a busy machine.
_LOG_LAG_SECONDS = 2.0
_CHANGES_TOLD = 20


class LedgerError(Exception):
    """The records do not add up: some are missing, doubled or of an unknown class."""


@dataclasses.dataclass(frozen=True)
class TaskCounts:
    """How many of the run's requests one task received, and how many of those it finished, by the service's own log."""

    task: str
    node: str
    version: str | None
    received: int
    finished: int


@dataclasses.dataclass(frozen=True)
class Ledger:
    """All requests of a run, and what became of them."""

    entries: tuple[Entry, ...]
    """Every request, in the order of the ids."""
    phases: tuple[Phase, ...]
    """The run, cut where an operation or a fault began or ended."""
    requested: int
    """How many requests the load was to send."""
    counts: Mapping[str, int]
    """How many requests are in each class, by its name, such as `http-error`."""
    websockets: WebSockets | None = None
    """What became of the WebSockets that were held meanwhile; None if there were none."""
    streams: WebSockets | None = None
    """The same of the streams of events, where the answers have no end."""
    changes: tuple[Change, ...] = ()
    """What is different for clients since the change, though they were answered."""
    broken_links: tuple[str, ...] = ()
    """What is to be said of files that were missing already before the change. Requests for them are left out."""
    untouched_until: float = -math.inf
    """Until when surely nothing was changed, in seconds since the epoch. A test may change something at any time."""
    caveats: tuple[str, ...] = ()
    """What was not checked because of a limit, and what browsers rejected already before the change."""

    @property
    def began(self) -> float:
        """When the first request was due, in seconds since the epoch."""
        return min((entry.record.scheduled for entry in self.entries), default=0.0)

    @property
    def sent(self) -> int:
        """How many requests the client sent."""
        return self.requested - self.counts[UNSENT]

    @property
    def answered(self) -> int:
        """How many requests were answered as they should be, and finished once."""
        return self.counts[ANSWERED]

    @property
    def duplicates(self) -> int:
        """How many answered requests the service finished more than once."""
        return self.counts[DUPLICATE]

    @property
    def lost(self) -> int:
        """How many requests were sent and not answered as they should be."""
        return sum(self.counts[name] for name in LOST_CLASSES)

    @property
    def changed(self) -> int:
        """How many answered requests got something else than those before the change."""
        return sum(change.count for change in self.changes)

    @property
    def lost_before(self) -> int:
        """How many of the lost requests were lost before anything was changed."""
        return sum(entry.was_lost_before for entry in self.entries)

    @property
    def is_logged(self) -> bool:
        """Whether the service's log mentions any of these requests."""
        return any(entry.received or entry.finished for entry in self.entries)

    @property
    def unlogged(self) -> int:
        """How many answered requests the service's log does not show as finished. Each may hide a duplicate.

        Requests that were answered around the death of a node do not count: the last lines of its log may be lost.
        """
        deaths = {each.started for phase in self.phases for each in phase.operations if each.killed}
        return sum(
            not entry.finished and not any(abs(entry.record.finished - death) < _LOG_LAG_SECONDS for death in deaths)
            for entry in self._good()
        )

    @property
    def losses(self) -> tuple[Entry, ...]:
        """The lost requests."""
        return tuple(entry for entry in self.entries if entry.is_lost)

    @property
    def held(self) -> tuple[Entry, ...]:
        """The requests that the HTTP ingress held until there was a task for them."""
        return tuple(entry for entry in self.entries if entry.record.held_seconds)

    @property
    def kinds(self) -> Mapping[str, int]:
        """How many requests got lost in which way, such as `reset-reused`. Together they are `lost`."""
        return dict(sorted(Counter(entry.kind for entry in self.losses).items()))

    @property
    def tasks(self) -> tuple[TaskCounts, ...]:
        """What each task did, in the order of their names. Empty if the service keeps no log of its requests."""
        received = Counter(_maker(event) for entry in self.entries for event in entry.received)
        finished = Counter(_maker(event) for entry in self.entries for event in entry.finished)
        return tuple(
            TaskCounts(*maker, received=received[maker], finished=finished[maker])
            for maker in sorted({*received, *finished}, key=str)
        )

    @property
    def versions(self) -> set[str]:
        """The versions that answered: as the service names them in its `X-Version` header, else their tasks' images."""
        if self.names_versions:
            return {entry.record.version for entry in self._good() if entry.record.version is not None}
        return {entry.led_to.image for entry in self._good() if entry.led_to is not None}

    @property
    def names_versions(self) -> bool:
        """Whether the answers themselves name a version."""
        return any(entry.record.version is not None for entry in self._good())

    @property
    def longest_gap(self) -> float:
        """The longest time without an answer, in seconds. What was over before anything was changed does not count."""
        return self.longest_silence[0]

    @property
    def longest_silence(self) -> tuple[float, float]:
        """The longest time without an answer, in seconds, and the moment when it began."""
        if not self.entries:
            return 0.0, 0.0
        first = min(entry.record.end for entry in self.entries)
        moments = [Instant(self.began, first.stalled), *sorted(entry.record.end for entry in self._good())]
        # Requests that hang since long before the last answer, and end after it, are no silence: nobody asked any more.
        unheard = [entry.record.end for entry in self.entries if entry.record.scheduled >= moments[-1].time]
        moments.append(max(unheard, default=moments[-1]))
        # Nor is the wait for the last slow answers, after the load has ended.
        last_due = max(entry.record.scheduled for entry in self.entries)
        silences = [
            (later.since(earlier), earlier.time)
            for earlier, later in itertools.pairwise(moments)
            if earlier.time <= last_due and later.time > self.untouched_until
        ]
        return max(silences, default=(0.0, moments[-1].time))

    @property
    def operations_seconds(self) -> float:
        """How many seconds of the run had an operation in progress. Faults do not count, and two at once count once."""
        return sum(
            phase.finished - phase.started
            for phase in self.phases
            if any(not operation.is_fault for operation in phase.operations)
        )

    @property
    def rate(self) -> float:
        """How many requests a second were sent, from the first that was due to the last. 0 for a single request."""
        due = [entry.record.scheduled for entry in self.entries if entry.request_class != UNSENT]
        span = max(due) - min(due) if due else 0.0
        return (len(due) - 1) / span if span else 0.0

    @property
    def seconds_with_loss(self) -> int:
        """How many seconds of the run, counted from the first request, had a request that got lost."""
        began = self.began
        return len({int(entry.record.scheduled - began) for entry in self.losses})

    def percentile(self, percent: float, phase: str | None = None) -> float | None:
        """Return the nearest-rank percentile of the answered requests' times, or None if none was answered.

        `phase`: only of the requests that were due in phases of this name.
        """
        asked = self._good() if phase is None else (each for each in self._good() if each.phase.name == phase)
        return latency_percentile((entry.record for entry in asked), percent)

    def sum_line(self) -> str:
        """Say in one line how the requests that were sent are divided into classes."""
        parts = " + ".join(f"{self.counts[name]} {name}" for name in CLASSES if name != UNSENT)
        return f"sent {self.sent} = {parts}; unsent {self.counts[UNSENT]} of {self.requested} requested"

    def kinds_line(self) -> str:
        """Say how many requests got lost in which way."""
        return f"lost: {format_kinds(self.kinds)}"

    def change_lines(self) -> list[str]:
        """Say what is different for clients since the change, though they were answered."""
        return [f"changed for clients: {change}" for change in self.told_changes]

    @property
    def told_changes(self) -> list[str]:
        """The first changes in words, and how many more there are."""
        told, more = list(map(str, self.changes[:_CHANGES_TOLD])), len(self.changes) - _CHANGES_TOLD
        return [*told, f"{more} more differences"] if more > 0 else told

    def verdict(self) -> str:
        """Say how many requests were lost. If none was, say what that rests on."""
        if not self.sent:
            return "nothing was sent, so nothing is proved"
        if self.lost:
            before = f", {self.lost_before} of them before the change began" if self.lost_before else ""
            return f"{self.lost} of {self.sent} lost{before}"
        return f"0 of {self.sent} lost {self._occasion()}"

    def _occasion(self) -> str:
        """What was done meanwhile: losses come with it, so each change is a sample, not each request."""
        done = dict.fromkeys(operation for phase in self.phases for operation in phase.operations)
        changes = [operation for operation in done if not operation.is_fault]
        if not done:
            return "while nothing was changed"
        what = "update" if all(each.name.removeprefix("failed ") == "update" for each in changes) else "change"
        count, what = (len(changes), what) if changes else (len(done), "fault")
        return f"in {count} {what}{'' if count == 1 else 's'}"

    def _good(self) -> tuple[Entry, ...]:
        return tuple(entry for entry in self.entries if entry.request_class == ANSWERED)


def rate_bound(sent: int) -> str:
    """The rule of three for requests that get lost one by one. Those of an update do not: see `share_bound`."""
    return f"3/{sent}"


def share_bound(runs: int) -> str:
    """How large a part of all runs may still lose something, with 95 % confidence, after so many that lost nothing."""
    return f"{math.ceil(100 * (1 - 0.05 ** (1 / runs)))}%"


class Classified(NamedTuple):
    """The requests that count, each in its final class, and what else the comparison has found."""

    records: Sequence[ClientRecord]
    changes: tuple[Change, ...]
    notes: Sequence[str]


def classify(
    records: Sequence[ClientRecord], began: float, ended: float, *, strict_versions: bool = True
) -> Classified:
    """Compare the responses with those before a change. A verdict and a live budget both decide by this."""
    counted, broken_links = without_broken_links(records if strict_versions else _without_versions(records), began)
    return Classified(*compare(list(_judge_versions(counted)), began, ended), broken_links)


def balance(
    records: Sequence[ClientRecord],
    events: Iterable[ServerEvent],
    phases: Sequence[Phase],
    requested: int,
    led_to: Mapping[str, TaskPlace] | None = None,
    *,
    strict_versions: bool = True,
) -> Ledger:
    """Join the client's records with the service's log. Raises LedgerError unless each request has one record.

    `led_to` has the tasks that the nodes led requests to, by their ids.
    """
    received, finished = _by_request(events)
    operations = [operation for phase in phases for operation in phase.operations]
    began = min((each.started for each in operations), default=math.inf)
    ended = max((each.finished for each in operations), default=math.inf)
    counted, changes, broken_links = classify(records, began, ended, strict_versions=strict_versions)
    requested -= len(records) - len(counted)
    is_logged = any(record.request_id in received or record.request_id in finished for record in counted)
    entries = tuple(
        dataclasses.replace(
            _entry(record, received.get(record.request_id, ()), finished.get(record.request_id, ()), phases, is_logged),
            led_to=(led_to or {}).get(record.request_id),
        )
        for record in sorted(counted, key=lambda each: each.request_id)
    )
    counts = Counter(entry.request_class for entry in entries)
    _check_balance(entries, counts, requested)
    classes = {name: counts[name] for name in CLASSES}
    caveats = (*limit_notes(each.reading_limit for each in records), *rejection_notes(counted, began))
    return Ledger(
        entries, tuple(phases), requested, classes, changes=changes, broken_links=tuple(broken_links), caveats=caveats
    )


def _without_versions(records: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
    """Ignore versions if only some responses name one: a deploy may be the first to add the header."""
    if all(each.version is not None for each in records if each.request_class == ANSWERED):
        return records
    return [each if each.version is None else dataclasses.replace(each, version=None) for each in records]


def _judge_versions(records: Sequence[ClientRecord]) -> Iterable[ClientRecord]:
    """Turn an answer without a version into an http-error, if others to the same question name one."""
    versioned = {(record.method, record.path) for record in records if record.version is not None}
    for record in records:
        is_other = record.version is None and (record.method, record.path) in versioned
        if is_other and record.request_class == ANSWERED:
            yield dataclasses.replace(
                record, request_class=HTTP_ERROR, error=UNVERSIONED, detail="the answer names no version"
            )
        else:
            yield record


def _entry(
    record: ClientRecord,
    received: Sequence[ServerEvent],
    finished: Sequence[ServerEvent],
    phases: Sequence[Phase],
    is_logged: bool,
) -> Entry:
    return Entry(
        record=record,
        # A request that the client lost stays lost, however often the service finished it.
        request_class=DUPLICATE if record.request_class == ANSWERED and len(finished) > 1 else record.request_class,
        phase=phase_at(phases, record.scheduled),
        ended_in=phase_at(phases, record.finished),
        received=tuple(received),
        finished=tuple(finished),
        is_logged=is_logged,
    )


def _by_request(
    events: Iterable[ServerEvent],
) -> tuple[Mapping[str, list[ServerEvent]], Mapping[str, list[ServerEvent]]]:
    # A line of the log may be read twice, live and again at the end: equal events are one event.
    unique = sorted(set(events), key=lambda each: (each.time, each.task, each.event))
    by_kind: dict[str, dict[str, list[ServerEvent]]] = defaultdict(lambda: defaultdict(list))
    for event in unique:
        by_kind[event.event][event.request_id].append(event)
    return by_kind[RECEIVED], by_kind[FINISHED]


def _check_balance(entries: Sequence[Entry], counts: Counter[str], requested: int) -> None:
    unknown = sorted(set(counts) - set(CLASSES))
    if unknown:
        raise LedgerError(f"records of unknown class: {', '.join(unknown)}")
    doubled = [key for key, n in Counter(entry.record.request_id for entry in entries).items() if n > 1]
    if doubled:
        raise LedgerError(f"{len(doubled)} requests have more than one record, first {min(doubled)}")
    if counts.total() != requested:
        raise LedgerError(f"{requested} requests were asked for, but {counts.total()} are on record")


def _maker(event: ServerEvent) -> tuple[str, str, str | None]:
    return event.task, event.node, event.version


def nearest_rank(values: Iterable[float], percent: float) -> float | None:
    """Return the nearest-rank percentile; None when there are no values."""
    ascending = sorted(values)
    return ascending[max(0, math.ceil(percent / 100 * len(ascending)) - 1)] if ascending else None


def latency_percentile(records: Iterable[ClientRecord], percent: float) -> float | None:
    """Return this percentile of the answered requests' times, in seconds from when they were due."""
    return nearest_rank((each.seconds for each in records if each.request_class == ANSWERED and each.timed), percent)
