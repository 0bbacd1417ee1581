"""Finds what changed for clients: significant differences from the responses before the change. Pure."""

from __future__ import annotations

import bisect
import dataclasses
import operator
import statistics
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.kinds import MISSING_ASSET, NOT_JUDGED
from pytest_swarm.analysis.responses.differences import FACTOR, Difference, DifferenceCode, ResponseBaseline, difference
from pytest_swarm.analysis.responses.json_values import changed_values, document_of
from pytest_swarm.analysis.responses.rejections import with_rejections
from pytest_swarm.analysis.responses.significance import is_significant
from pytest_swarm.runtime.messages import counted, first_few
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ACCEPTED, ANSWERED, HTTP_ERROR, ClientRecord

_PATHS_SHOWN = 3
_MIN_COUNT = 3
_MIN_LATENCY_SAMPLES = 20
_NOTICEABLE_SECONDS = 0.2

_scheduled = operator.attrgetter("scheduled")

Records = Sequence[ClientRecord]
Endpoint = tuple[str, str]  # a method and a path


@dataclasses.dataclass(frozen=True)
class Change:
    """A difference that `count` successful responses share. `first` is when the earliest of them was requested."""

    path: str
    difference: Difference
    count: int
    first: float
    is_lasting: bool
    """Whether every response since the last operation has the difference."""
    others: int = 0
    """The number of other paths with the same difference."""

    @property
    def what(self) -> str:
        return str(self.difference)

    @property
    def is_deploy_evidence(self) -> bool:
        """Whether the difference indicates a deploy. JSON values and latency also change without one."""
        return self.difference.code not in (DifferenceCode.VALUE, DifferenceCode.HASHED_VALUE, DifferenceCode.SLOWER)

    def __str__(self) -> str:
        path = f"{self.path} (and {self.others} more)" if self.others else self.path
        return f"{path} {self.what}{', persistently' if self.is_lasting else ''}: {counted(self.count, 'response')}"


class Reclassified(NamedTuple):
    """A response that the comparison has found to be a loss, or no longer finds to be one."""

    record: ClientRecord
    difference: Difference
    is_loss: bool


class _EndpointResponses:
    """The responses of one endpoint since the change, in the order of their requests, and how each one differs."""

    def __init__(self, before: Records, status_only: bool) -> None:
        self.before = before
        self._status_only = status_only
        self.after: list[ClientRecord] = []
        self._baseline = ResponseBaseline(before)
        self._differences: list[Difference | None] = []
        self._suspects: dict[Difference, list[int]] = defaultdict(list)
        """For each difference that would be a loss, the positions in `after` of the responses that have it."""
        self._confirmed: dict[Difference, int] = {}
        """For each of those that is significant, the number of responses with which it became so."""

    def add(self, records: Records) -> Iterator[Reclassified]:
        """Add responses. Requests end out of order, so those that were sent later are taken back and added again."""
        start = bisect.bisect_right(self.after, min(map(_scheduled, records)), key=_scheduled)
        tail = sorted([*self.after[start:], *records], key=_scheduled)
        while len(self.after) > start:
            yield from self._pop()
        for record in tail:
            new = difference(record, self._baseline)
            new = new._replace(error="") if new and self._status_only else new
            self.after.append(record)
            self._differences.append(new)
            if new and new.error:
                yield from self._suspect_last(new)

    def _suspect_last(self, new: Difference) -> Iterator[Reclassified]:
        positions = self._suspects[new]
        positions.append(len(self.after) - 1)
        # A loss that was significant at any time remains a loss: --undo may already have acted on it.
        if new in self._confirmed:
            yield Reclassified(self.after[-1], new, True)
        elif self._is_significant(new, positions):
            self._confirmed[new] = len(positions)
            yield from (Reclassified(self.after[position], new, True) for position in positions)

    def _pop(self) -> Iterator[Reclassified]:
        if (new := self._differences.pop()) and new.error:
            positions = self._suspects[new]
            if self._confirmed.get(new) == len(positions):
                del self._confirmed[new]
                yield from (Reclassified(self.after[position], new, False) for position in positions)
            elif new in self._confirmed:
                yield Reclassified(self.after[-1], new, False)
            positions.pop()
        self.after.pop()

    def _is_significant(self, new: Difference, positions: Sequence[int]) -> bool:
        # Only a request that sent cookies can have one replaced.
        comparable = self._baseline.with_cookies if new.code is DifferenceCode.COOKIE else self._baseline.count
        count = len(positions)
        return count >= _MIN_COUNT and is_significant(count, positions[-1] - positions[0] + 1, comparable)

    def changes(self, ended: float) -> Iterator[Change]:
        """Yield the significant differences that are not losses. `ended` is the end of the last operation."""
        after = self.after
        by_value = changed_values(self.before, after)
        found: dict[Difference, array[int]] = defaultdict(lambda: array("L"))
        for position, new in enumerate(self._differences):
            if new is None and by_value:
                new = by_value.get(document_of(after[position]))
            if new and not new.error:
                found[new].append(position)
        settled = bisect.bisect_left(after, min(ended, after[-1].scheduled), key=_scheduled)
        final = [after[at] for at in range(settled, len(after)) if self._differences[at] not in self._confirmed]
        affected: dict[Difference, Records] = {
            new: [after[position] for position in positions]
            for new, positions in found.items()
            if self._is_significant(new, positions)
        }
        affected[Difference(DifferenceCode.SLOWER)] = _if_slower(self.before, final)
        for new, records in affected.items():
            if good := [record for record in records if record.request_class == ANSWERED]:
                late = sum(record.scheduled >= after[settled].scheduled for record in good)
                yield Change(common_path(good), new, len(good), good[0].scheduled, 0 < len(final) == late)


class ResponseComparison:
    """Compares responses with those that ended before a change `began`. They may be added all at once, or in parts."""

    def __init__(self, records: Records, began: float, status_only: bool = False) -> None:
        self._began = began
        self._endpoints = {
            key: _EndpointResponses(before, status_only) for key, before in baselines_of(records, began).items()
        }

    def add(self, records: Records) -> Iterator[Reclassified]:
        """Add responses, and yield how that reclassifies them and earlier ones, in order. Must be consumed."""
        for key, responses in _by_endpoint(record for record in records if record.finished >= self._began).items():
            if key in self._endpoints:
                yield from self._endpoints[key].add(responses)

    def changes(self, ended: float) -> tuple[Change, ...]:
        changes: dict[Difference, list[Change]] = defaultdict(list)
        for endpoint in self._endpoints.values():
            if endpoint.after:
                for change in endpoint.changes(ended):
                    changes[change.difference].append(change)
        return tuple(sorted(map(_merge_paths, changes.values()), key=lambda change: change.first))


def compare(
    records: Records, began: float, ended: float, status_only: bool = False
) -> tuple[Records, tuple[Change, ...]]:
    """Return the records with new sign-outs, error pages and browser rejections as losses, and the other changes."""
    records = records if status_only else with_rejections(records, began)
    comparison = ResponseComparison(records, began, status_only)
    # Added all at once, no response ceases to be a loss.
    lost = {id(found.record): found.difference for found in comparison.add(records)}
    if lost:
        records = [_as_loss(record, lost[id(record)]) if id(record) in lost else record for record in records]
    return records, comparison.changes(ended)


def endpoint_of(record: ClientRecord) -> Endpoint:
    return record.method, path_without_ids(record.path)


def baselines_of(records: Records, began: float) -> Mapping[Endpoint, Records]:
    return _by_endpoint(record for record in records if record.finished < began and record.request_class == ANSWERED)


def _by_endpoint(records: Iterable[ClientRecord]) -> Mapping[Endpoint, Records]:
    by_endpoint = defaultdict(list)
    for record in records:
        if record.shape is not None and record.error not in (*MISSING_ASSET, NOT_JUDGED, ACCEPTED):
            by_endpoint[endpoint_of(record)].append(record)
    return by_endpoint


def _if_slower(before: Records, final: Records) -> Records:
    """Return the final successful responses if their median latency rose enough for users to notice."""
    good = [record for record in final if record.request_class == ANSWERED]
    if min(len(before), len(good)) < _MIN_LATENCY_SAMPLES or not all(record.timed for record in (*before, *good)):
        return ()
    old = statistics.median(record.seconds for record in before)
    new = statistics.median(record.seconds for record in good)
    return good if new > max(FACTOR * old, old + _NOTICEABLE_SECONDS) else ()


def _as_loss(record: ClientRecord, new: Difference) -> ClientRecord:
    return record.altered(request_class=HTTP_ERROR, error=new.error, detail=f"the response {new}")


def common_path(records: Records) -> str:
    """Return the path of requests to one endpoint, with ids masked if they differ."""
    return records[0].path if len({record.path for record in records}) == 1 else path_without_ids(records[0].path)


def _merge_paths(changes: Sequence[Change]) -> Change:
    first = min(changes, key=lambda change: change.first)
    count = sum(change.count for change in changes)
    is_lasting = all(change.is_lasting for change in changes)
    return dataclasses.replace(first, count=count, is_lasting=is_lasting, others=len(changes) - 1)


def without_broken_links(records: Records, began: float) -> tuple[Records, list[str]]:
    """Drop the requests for assets that were already missing before the change, and return notes that list them."""
    broken = dict.fromkeys(
        record.path for record in records if record.finished < began and record.error in MISSING_ASSET
    )
    # A page with many assets is not checked completely before the change begins.
    unavailable = {
        record.path: record.status
        for record in records
        if record.is_baseline
        and record.path not in broken
        and (record.error in MISSING_ASSET or _is_client_error(record))
    }
    if not (broken or unavailable):
        return records, []
    counted = [
        record
        for record in records
        if not (record.error in MISSING_ASSET and record.path in broken)
        and not (record.request_class == HTTP_ERROR and unavailable.get(record.path, 0) == record.status)
    ]
    notes = [("already missing before the change", broken), ("unavailable since the first request", unavailable)]
    return counted, [f"{label}, and not counted: {format_paths(list(paths))}" for label, paths in notes if paths]


def _is_client_error(record: ClientRecord) -> bool:
    return record.request_class == HTTP_ERROR and 400 <= (record.status or 0) < 500


def format_paths(paths: Sequence[str]) -> str:
    """List the first paths, without their query strings."""
    return first_few((path.partition("?")[0] for path in paths), _PATHS_SHOWN)
