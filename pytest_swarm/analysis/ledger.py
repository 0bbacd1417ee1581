"""The ledger of a run: the outcome of every request, from the client's records and the service log. Pure.

Each request has exactly one class: see `classification.py`.
Counts are integers, and are never rounded into percentages.
"""

from __future__ import annotations

import dataclasses
import functools
import itertools
import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_swarm.analysis import downtime
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import Entry, ServerEvent
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.kinds import NOT_JUDGED
from pytest_swarm.analysis.log_join import join
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Phase, of_kind, operations_in
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.classification import DEFAULT_RULES, Rules, classify
from pytest_swarm.analysis.responses.rejections import rejection_notes
from pytest_swarm.runtime.messages import counted
from swarm_loadgen.reading_limits import limit_caveats
from swarm_loadgen.record import ANSWERED, CLASSES, DUPLICATE, LOST_CLASSES, UNSENT, ClientRecord

_LOG_LAG_SECONDS = 2.0  # how late a log line may arrive on a busy machine
_CHANGES_SHOWN = 20


class LedgerError(Exception):
    """The records do not add up: some are missing, duplicated or of an unknown class."""


@dataclasses.dataclass(frozen=True)
class TaskCounts:
    """How many requests one task received and finished, according to the service log."""

    task: str
    node: str
    version: str | None
    received: int
    finished: int


@dataclasses.dataclass(frozen=True)
class Ledger:
    """All requests of a run and their outcomes."""

    entries: tuple[Entry, ...]
    """Every request, ordered by id."""
    phases: tuple[Phase, ...]
    """The run, divided at the start and end of each operation and fault."""
    requested: int
    """The number of requests that the load scheduled."""
    counts: Mapping[str, int]
    """The number of requests in each class, such as `http-error`."""
    websockets: WebSockets | None = None
    """The WebSockets that were held open during the run; None if there were none."""
    streams: WebSockets | None = None
    """The event streams that were held open during the run; None if there were none."""
    changes: tuple[Change, ...] = ()
    """How successful responses differ from those before the change."""
    broken_links: tuple[str, ...] = ()
    """Notes on assets that were already missing before the change. Requests for them are not counted."""
    untouched_until: float = -math.inf
    """When the change could first begin, in seconds since the epoch; earlier downtime is ignored."""
    caveats: tuple[str, ...] = ()
    """Notes on response parts that were left unchecked, and on what browsers already rejected before the change."""
    users_started: float | None = None
    """When the users of a Locust file had started, in seconds since the epoch; None for a built-in load."""
    accepted_periods: tuple[downtime.Period, ...] = ()
    """The downtime that latency and `longest_gap` leave out. Only the ledger that a budget judges has any."""

    def without_downtime(self, lost: Collection[str], periods: Sequence[downtime.Period]) -> Ledger:
        """Return the ledger without an accepted downtime. The requests with these ids then count only as sent."""
        dropped = Counter(entry.request_class for entry in self.losses if entry.record.request_id in lost)
        return dataclasses.replace(
            self,
            entries=tuple(entry for entry in self.entries if entry.record.request_id not in lost),
            counts={name: count - dropped[name] for name, count in self.counts.items()},
            websockets=self.websockets and self.websockets.outside(periods),
            streams=self.streams and self.streams.outside(periods),
            accepted_periods=tuple(periods),
        )

    @functools.cached_property
    def began(self) -> float:
        """When the first request was scheduled, in seconds since the epoch."""
        return min((entry.record.scheduled for entry in self.entries), default=0.0)

    @property
    def sent(self) -> int:
        """The number of requests that the client sent."""
        return self.requested - self.counts[UNSENT]

    @property
    def answered(self) -> int:
        """The number of successful requests, without duplicates."""
        return self.counts[ANSWERED]

    @property
    def duplicates(self) -> int:
        """The number of successful requests that the service finished more than once."""
        return self.counts[DUPLICATE]

    @property
    def lost(self) -> int:
        """The number of requests that were sent and got no successful response."""
        return sum(self.counts[name] for name in LOST_CLASSES)

    @property
    def changed(self) -> int:
        """The number of successful responses that differ from those before the change."""
        return sum(change.count for change in self.changes)

    @functools.cached_property
    def lost_before(self) -> int:
        """The number of requests that were lost before the first change."""
        return sum(entry.was_lost_before for entry in self.losses)

    @functools.cached_property
    def is_logged(self) -> bool:
        """Whether the service logged any of these requests."""
        return any(entry.received or entry.finished for entry in self.entries)

    @functools.cached_property
    def unlogged(self) -> int:
        """The number of successful requests that the service did not log as finished. Each may hide a duplicate.

        Requests that ended around a node failure do not count: the node's last log lines may be lost.
        """
        deaths = {operation.started for operation in operations_in(self.phases) if operation.killed}
        return sum(
            not entry.finished and not any(abs(entry.record.finished - death) < _LOG_LAG_SECONDS for death in deaths)
            for entry in self._successes
            if entry.record.error != NOT_JUDGED  # a proxy may have denied it
        )

    @functools.cached_property
    def losses(self) -> tuple[Entry, ...]:
        """The lost requests."""
        return tuple(entry for entry in self.entries if entry.request_class in LOST_CLASSES)

    @property
    def held(self) -> tuple[Entry, ...]:
        """The requests that the HTTP ingress held until a task was available."""
        return tuple(entry for entry in self.entries if entry.record.held_seconds)

    @property
    def kinds(self) -> Mapping[str, int]:
        """The number of lost requests of each kind, such as `reset-reused`. They add up to `lost`."""
        return dict(sorted(Counter(entry.kind for entry in self.losses).items()))

    @property
    def tasks(self) -> tuple[TaskCounts, ...]:
        """The request counts of each task, ordered by name. Empty if the service does not log its requests."""
        if not self.is_logged:
            return ()
        received = Counter(_origin(event) for entry in self.entries for event in entry.received)
        finished = Counter(_origin(event) for entry in self.entries for event in entry.finished)
        return tuple(
            TaskCounts(*origin, received=received[origin], finished=finished[origin])
            for origin in sorted({*received, *finished}, key=str)
        )

    @property
    def versions(self) -> set[str]:
        """The versions that responded: from the `X-Version` header, or else the images of the tasks."""
        if self.names_versions:
            return set(self._named_versions)
        return self.traced_images

    @property
    def traced_images(self) -> set[str]:
        """The images of the tasks that successful requests were traced to. Behind a proxy, there are none."""
        return {entry.led_to.image for entry in self._successes if entry.led_to is not None}

    @property
    def names_versions(self) -> bool:
        """Whether the responses report a version."""
        return bool(self._named_versions)

    @property
    def longest_gap(self) -> float:
        """The longest downtime in seconds. Downtime that ended before the first change does not count."""
        return self.longest_silence[0]

    @functools.cached_property
    def longest_silence(self) -> tuple[float, float]:
        """The longest downtime in seconds, and when it began."""
        if not self.entries:
            return 0.0, 0.0
        if self.users_started is not None:
            return downtime.while_requesting(self.entries, self.untouched_until, self.accepted_periods)
        return downtime.between_successes(self.entries, self.untouched_until, self.accepted_periods)

    def is_in_start(self, record: ClientRecord) -> bool:
        """Whether the request belongs to the start of a Locust file's users, which latency figures leave out."""
        return self.users_started is not None and (bool(record.in_start) or record.scheduled < self.users_started)

    @property
    def operations_seconds(self) -> float:
        """The seconds during which an operation was in progress. Faults do not count; overlaps count once."""
        return sum(
            phase.finished - phase.started
            for phase in self.phases
            if any(not operation.is_fault for operation in phase.operations)
        )

    @functools.cached_property
    def rate(self) -> float:
        """Requests sent per second, between the first and the last. 0 for a single request."""
        due = [entry.record.scheduled for entry in self.entries if entry.request_class != UNSENT]
        span = max(due) - min(due) if due else 0.0
        return (len(due) - 1) / span if span else 0.0

    @property
    def seconds_with_loss(self) -> int:
        """The number of one-second intervals, counted from the first request, that had a lost request."""
        began = self.began
        return len({int(entry.record.scheduled - began) for entry in self.losses})

    def percentile(self, percent: float, phase: str | None = None) -> float | None:
        """Return a latency percentile (nearest rank) of the successful requests, or None if there were none.

        Args:
            percent: The percentile, such as 99.
            phase: Count only the requests that were scheduled in phases of this name: `"before"`, `"after"`, or an
                operation such as `"update"`.

        Examples:
            ```python
            def test_an_update_stays_fast(swarm, load):
                web = swarm.deploy("app:1", replicas=1, order="start-first")
                with load(web, rate=20) as run:
                    web.update(image="app:2")
                seconds = run.ledger.percentile(99, phase="update")
                assert seconds is not None and seconds < 5
            ```
        """
        if phase is None:
            return _at_rank(self._latencies, percent)
        return latency_percentile((entry.record for entry in self._after_start if entry.phase.name == phase), percent)

    def sum_line(self) -> str:
        """Format the counts by class, such as `sent 500 = 492 answered + 8 reset`. Empty classes are omitted."""
        return format_sum(self.sent, self.requested, self.counts)

    def change_lines(self) -> list[str]:
        """Format how successful responses differ from those before the change, one line each."""
        operations = operations_in(self.phases)
        is_restart = any(each.replacements for each in operations) and not any(each.images for each in operations)
        remark = " (the image is the same)" if is_restart else ""
        return [f"changed for clients: {change}{remark}" for change in self.told_changes]

    @property
    def told_changes(self) -> list[str]:
        """Descriptions of the first changes, and the number of further ones."""
        shown = list(map(str, self.changes[:_CHANGES_SHOWN]))
        more = len(self.changes) - _CHANGES_SHOWN
        return [*shown, counted(more, "more difference")] if more > 0 else shown

    def verdict(self) -> str:
        """Format the number of lost requests. If it is zero, add how many changes were measured."""
        if not self.sent:
            return "nothing was sent, so nothing is proved"
        if self.accepted_periods:
            return f"{self.lost} of {self.sent} lost outside the accepted downtime"
        if steady := sum(entry.fails_anyway for entry in self.losses):
            return f"{self.lost} of {self.sent} lost, {steady} of them to failures that began before the change"
        if self.lost:
            before = f", {self.lost_before} of them before the change began" if self.lost_before else ""
            return f"{self.lost} of {self.sent} lost{before}"
        return f"0 of {self.sent} lost {self._sample_size()}"

    def _sample_size(self) -> str:
        """Losses cluster around changes, so the sample size is the number of changes, not of requests."""
        done = operations_in(self.phases)
        changes = [operation for operation in done if not operation.is_fault]
        if not done:
            return "with no recorded operation"
        # A release's migrations belong to its update, and its rollback is another update.
        updates = [operation for operation in changes if operation.kind is not OperationKind.MIGRATION]
        is_release = bool(updates) and updates == of_kind(updates, OperationKind.UPDATE, OperationKind.ROLLBACK)
        if is_release:
            changes = updates
        what = "update" if is_release else "change"
        if not changes:
            what = "fault"
        return f"in {counted(len(changes or done), what)}"

    @functools.cached_property
    def _successes(self) -> tuple[Entry, ...]:
        return tuple(entry for entry in self.entries if entry.request_class == ANSWERED)

    @functools.cached_property
    def _after_start(self) -> Sequence[Entry]:
        if self.users_started is None:
            return self._successes
        # A file may send all of its requests from `on_start`.
        return [entry for entry in self._successes if not self.is_in_start(entry.record)] or self._successes

    @functools.cached_property
    def _latencies(self) -> Sequence[float]:
        records = [entry.record for entry in self._after_start if entry.record.timed]
        for period in self.accepted_periods:
            records = [record for record in records if not period.overlaps(record.scheduled, record.finished)]
        return sorted(record.seconds for record in records)

    @functools.cached_property
    def _named_versions(self) -> frozenset[str]:
        return frozenset(version for entry in self._successes if (version := entry.record.version) is not None)


def format_sum(sent: int, requested: int | None, counts: Mapping[str, int]) -> str:
    parts = " + ".join(f"{counts[name]} {name}" for name in CLASSES if name != UNSENT and counts[name])
    unsent = f"; unsent {counts[UNSENT]} of {requested} requested" if counts[UNSENT] else ""
    return f"sent {sent} = {parts}{unsent}" if parts else f"sent {sent}{unsent}"


def share_bound(runs: int) -> str:
    """Return the 95 % upper bound on the share of runs with losses, after this many runs without any."""
    return f"{math.ceil(100 * (1 - 0.05 ** (1 / runs)))}%"


def balance(
    records: Sequence[ClientRecord],
    events: Iterable[ServerEvent],
    phases: Sequence[Phase],
    requested: int,
    led_to: Mapping[str, TaskPlace] | None = None,
    rules: Rules = DEFAULT_RULES,
    *,
    strict_versions: bool = True,
) -> Ledger:
    """Join the client's records with the service log. Raises LedgerError unless each request has exactly one record.

    `led_to` maps request ids to the tasks that their connections were routed to.
    """
    operations = operations_in(phases)
    began = min((operation.started for operation in operations), default=math.inf)
    ended = max((operation.finished for operation in operations), default=math.inf)
    counted, changes, broken_links = classify(records, began, ended, rules, strict_versions=strict_versions)
    requested -= len(records) - len(counted)
    entries = tuple(join(_in_order(counted), events, phases, led_to or {}))
    counts = Counter(entry.request_class for entry in entries)
    _check_balance(counts, requested)
    classes = {name: counts[name] for name in CLASSES}
    caveats = (*limit_caveats(record.reading_limit for record in records), *rejection_notes(counted, began))
    return Ledger(
        entries, tuple(phases), requested, classes, changes=changes, broken_links=tuple(broken_links), caveats=caveats
    )


def _in_order(records: Sequence[ClientRecord]) -> list[ClientRecord]:
    """Sort the records by id. Raises LedgerError if an id is repeated."""
    ids = [record.request_id for record in records]
    # `sorted` asks for the keys in order. This way, each id is unpacked only once.
    ordered = sorted(records, key=functools.partial(next, iter(ids)))
    ids.sort()
    if repeated := {request_id for request_id, following in itertools.pairwise(ids) if request_id == following}:
        raise LedgerError(f"{counted(len(repeated), 'request')} had more than one record, first {min(repeated)}")
    return ordered


def _check_balance(counts: Counter[str], requested: int) -> None:
    if unknown := sorted(set(counts) - set(CLASSES)):
        raise LedgerError(f"records of unknown class: {', '.join(unknown)}")
    if counts.total() != requested:
        raise LedgerError(f"{requested} requests were scheduled, but {counts.total()} were recorded")


def _origin(event: ServerEvent) -> tuple[str, str, str | None]:
    return event.task, event.node, event.version


def nearest_rank(values: Iterable[float], percent: float) -> float | None:
    return _at_rank(sorted(values), percent)


def _at_rank(ascending: Sequence[float], percent: float) -> float | None:
    return ascending[max(0, math.ceil(percent * len(ascending) / 100) - 1)] if ascending else None


def latency_percentile(records: Iterable[ClientRecord], percent: float) -> float | None:
    """Return a latency percentile of the successful requests, in seconds from their scheduled time."""
    return nearest_rank(
        (record.seconds for record in records if record.request_class == ANSWERED and record.timed), percent
    )
