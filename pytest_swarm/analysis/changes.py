"""Finds what changed for clients: significant differences from the responses before the change. Pure."""

from __future__ import annotations

import dataclasses
import statistics
from collections import defaultdict
from collections.abc import Iterator, Sequence, Set

from pytest_swarm.analysis.differences import FACTOR, Code, Difference, ResponseBaseline, difference
from pytest_swarm.analysis.json_values import changed_values
from pytest_swarm.analysis.kinds import MISSING_ASSET
from pytest_swarm.analysis.rejections import with_rejections
from pytest_swarm.analysis.significance import is_significant
from swarm_loadgen.placeholders import path_without_ids
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, ClientRecord

_PATHS_SHOWN = 3
_MIN_COUNT = 3
_MIN_LATENCY_SAMPLES = 20
_NOTICEABLE_SECONDS = 0.2

Records = Sequence[ClientRecord]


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
        return self.difference.code not in (Code.VALUE, Code.HASHED_VALUE, Code.SLOWER)

    def __str__(self) -> str:
        path = f"{self.path} (and {self.others} more)" if self.others else self.path
        responses = "1 response" if self.count == 1 else f"{self.count} responses"
        return f"{path} {self.what}{', persistently' if self.is_lasting else ''}: {responses}"


def compare(records: Records, began: float, ended: float) -> tuple[Records, tuple[Change, ...]]:
    """Return the records with new sign-outs, error pages and browser rejections as losses, and the other changes."""
    records = with_rejections(records, began)
    by_endpoint = defaultdict(list)
    for record in records:
        if record.shape is not None and record.error not in MISSING_ASSET:
            by_endpoint[record.method, path_without_ids(record.path)].append(record)
    lost: dict[str, ClientRecord] = {}
    changes: dict[Difference, list[Change]] = defaultdict(list)
    for responses in by_endpoint.values():
        before = [each for each in responses if each.request_class == ANSWERED and each.finished < began]
        after = [each for each in responses if each.finished >= began]
        if not before or not after:
            continue
        found = dict(_significant_differences(before, after))
        lost |= {each.request_id: _as_loss(each, new) for new in found if new.error for each in found[new]}
        settled = min(ended, max(each.scheduled for each in after))
        final = [each for each in after if each.scheduled >= settled and each.request_id not in lost]
        found[Difference(Code.SLOWER)] = _if_slower(before, final)
        for new, affected in found.items():
            if not new.error and (good := [each for each in affected if each.request_class == ANSWERED]):
                changes[new].append(_change(new, good, {each.request_id for each in final}))
    merged = sorted(map(_merge_paths, changes.values()), key=lambda each: each.first)
    return [lost.get(each.request_id, each) for each in records] if lost else records, tuple(merged)


def _significant_differences(before: Records, after: Records) -> Iterator[tuple[Difference, Records]]:
    found: dict[Difference, dict[int, ClientRecord]] = defaultdict(dict)
    baseline, by_value = ResponseBaseline(before), changed_values(before, after)
    for position, record in enumerate(sorted(after, key=lambda each: each.scheduled)):
        if new := difference(record, baseline) or by_value.get(record.request_id):
            found[new][position] = record
    for new, affected in found.items():
        positions = list(affected)
        # Only a request that sent cookies can have one replaced.
        comparable = baseline.with_cookies if new.code is Code.COOKIE else baseline.count
        # A loss that was significant at any time remains a loss: --undo may already have acted on it.
        counts = range(1, len(positions) + 1) if new.error else [len(positions)]
        if any(n >= _MIN_COUNT and is_significant(n, positions[n - 1] - positions[0] + 1, comparable) for n in counts):
            yield new, list(affected.values())


def _if_slower(before: Records, final: Records) -> Records:
    """Return the final successful responses if their median latency rose enough for users to notice."""
    good = [each for each in final if each.request_class == ANSWERED]
    if min(len(before), len(good)) < _MIN_LATENCY_SAMPLES or not all(each.timed for each in (*before, *good)):
        return ()
    old, new = (statistics.median(each.seconds for each in sample) for sample in (before, good))
    return good if new > max(FACTOR * old, old + _NOTICEABLE_SECONDS) else ()


def _as_loss(record: ClientRecord, new: Difference) -> ClientRecord:
    return dataclasses.replace(record, request_class=HTTP_ERROR, error=new.error, detail=f"the response {new}")


def _change(new: Difference, affected: Records, final_ids: Set[str]) -> Change:
    is_lasting = bool(final_ids) and final_ids <= {each.request_id for each in affected}
    return Change(common_path(affected), new, len(affected), min(each.scheduled for each in affected), is_lasting)


def common_path(records: Records) -> str:
    """Return the path of requests to one endpoint, with ids masked if they differ."""
    return records[0].path if len({each.path for each in records}) == 1 else path_without_ids(records[0].path)


def _merge_paths(changes: Sequence[Change]) -> Change:
    first = min(changes, key=lambda each: each.first)
    count, is_lasting = sum(each.count for each in changes), all(each.is_lasting for each in changes)
    return dataclasses.replace(first, count=count, is_lasting=is_lasting, others=len(changes) - 1)


def without_broken_links(records: Records, began: float) -> tuple[Records, list[str]]:
    """Drop the requests for assets that were already missing before the change, and return notes that list them."""
    broken = dict.fromkeys(each.path for each in records if each.error in MISSING_ASSET and each.finished < began)
    # A page with many assets is not checked completely before the change begins.
    unavailable = {
        each.path: each.status
        for each in records
        if each.is_baseline and each.path not in broken and (each.error in MISSING_ASSET or _is_client_error(each))
    }
    counted = [
        each
        for each in records
        if not (each.error in MISSING_ASSET and each.path in broken)
        and not (each.request_class == HTTP_ERROR and unavailable.get(each.path, 0) == each.status)
    ]
    notes = [("already missing before the change", broken), ("unavailable since the first request", unavailable)]
    return counted, [f"{label}, and not counted: {format_paths(list(paths))}" for label, paths in notes if paths]


def _is_client_error(record: ClientRecord) -> bool:
    return record.request_class == HTTP_ERROR and 400 <= (record.status or 0) < 500


def format_paths(paths: Sequence[str]) -> str:
    """List the first paths, without their query strings."""
    shown = ", ".join(path.partition("?")[0] for path in paths[:_PATHS_SHOWN])
    return shown + (f" and {len(paths) - _PATHS_SHOWN} more" if len(paths) > _PATHS_SHOWN else "")
