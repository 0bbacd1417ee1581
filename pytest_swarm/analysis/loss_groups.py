"""Groups similar lost requests, so that each group is reported in one line. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.kinds import format_times, is_reported
from pytest_swarm.analysis.responses.changes import common_path
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ERROR_PAGE, REJECTED, ClientRecord

_EXAMPLES = 3
_ID = re.compile(r"[0-9a-f]*\d[0-9a-f]*", re.IGNORECASE)  # ids in an error text, which are ignored for grouping
_FOUND_BY_ANALYSIS = (ERROR_PAGE, REJECTED)  # their status is good, so no excerpt of the body was recorded


@dataclasses.dataclass(frozen=True)
class LossGroup:
    """Losses that differ only in time and route. `first` and `last` are when they ended, in seconds since the epoch."""

    what: str
    count: int
    due: float
    """When the first request was scheduled: one that hangs is lost much later."""
    first: float
    last: float
    examples: tuple[str, ...]

    def line(self, since: float) -> str:
        when = when_lost(self.due, self.first, self.last, since)
        method = "GET " if self.what.startswith("/") else ""
        return f"{method}{self.what}, {format_times(self.count)} {when}"


def when_lost(due: float, first: float, last: float, since: float) -> str:
    """Return the times of a `LossGroup` as a phrase, in seconds after `since`."""
    # A request that was in flight at `since` was lost after it.
    began = min(max(due, since), first)
    start = f"{began - since:.1f} s"
    end = f"{last - since:.1f} s"
    return f"at {start}" if start == end else f"from {start} to {end}"


def group_losses(losses: Iterable[Entry]) -> tuple[LossGroup, ...]:
    """Return the groups, largest first. Those that also fail without the change come last."""
    return tuple(group for group, _ in groups_with_entries(losses))


def groups_with_entries(losses: Iterable[Entry]) -> list[tuple[LossGroup, Sequence[Entry]]]:
    """Return the groups, in that order, each with its requests in the order in which they ended."""
    similar = defaultdict(list)
    for entry in sorted(losses, key=lambda entry: entry.record.finished):
        record = entry.record
        similar[record.method, path_without_ids(record.path), entry.kind, _ID.sub("", _evidence(record))].append(entry)
    groups = [(_group(entries), entries) for entries in similar.values()]
    return sorted(groups, key=lambda ranked: (ranked[1][-1].fails_anyway, -ranked[0].count, ranked[0].first))


def _group(entries: Sequence[Entry]) -> LossGroup:
    records = [entry.record for entry in entries]
    first = records[0]
    what = f"{common_path(records)}: {entries[0].how}"
    if first.method != "GET":
        what = f"{first.method} {what}"
    if evidence := _evidence(first):
        what += f" ({evidence})" if first.error in _FOUND_BY_ANALYSIS else f', "{evidence}"'
    due = min(record.scheduled for record in records)
    examples = tuple(entry.story() for entry in entries[:_EXAMPLES])
    return LossGroup(what, len(records), due, first.finished, records[-1].finished, examples)


def shows_detail(record: ClientRecord) -> bool:
    """Whether the verdict quotes the detail of this loss."""
    return record.error in _FOUND_BY_ANALYSIS or is_reported(record)


def _evidence(record: ClientRecord) -> str:
    if shows_detail(record):
        return record.detail or ""
    return record.shape.first_words if record.shape else ""
