"""Counts responses that browsers reject as lost, unless the same rejection occurred before the change. Pure.

Browser rules are deterministic, so one response is enough, and an asset with a new name needs no baseline.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence

from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, REJECTED, ClientRecord

_MAX_NOTES = 3


def with_rejections(records: Sequence[ClientRecord], began: float) -> Sequence[ClientRecord]:
    """Return the records, with new rejections as losses."""
    if not any(map(_reason, records)):
        return records
    before = [record for record in records if record.request_class == ANSWERED and _is_before(record, began)]
    if not before:
        return records
    by_path = {(_reason(record), path_without_ids(record.path)) for record in before}
    by_extension = {(reason, _extension(path)) for reason, path in by_path}
    paths = {path for _, path in by_path}

    def is_new(record: ClientRecord) -> bool:
        path = path_without_ids(record.path)
        if path in paths:
            return (_reason(record), path) not in by_path
        # A build renames its assets, and the server treats the new ones as it treated the old ones.
        return (_reason(record), _extension(path)) not in by_extension

    return [_as_loss(record) if _reason(record) and is_new(record) else record for record in records]


def rejection_notes(records: Sequence[ClientRecord], began: float) -> list[str]:
    paths: dict[str, str] = {}
    for record in records:
        if (reason := _reason(record)) and _is_before(record, began):
            paths.setdefault(reason, record.path.partition("?")[0])
    notes = [f"browsers reject {path} from the start, so this is not counted: it {why}" for why, path in paths.items()]
    return notes[:_MAX_NOTES]


def _reason(record: ClientRecord) -> str:
    return shape.rejected if (shape := record.shape) and record.request_class == ANSWERED else ""


def _is_before(record: ClientRecord, began: float) -> bool:
    return record.finished < began or bool(record.is_baseline)


def _extension(path: str) -> str:
    return posixpath.splitext(path.partition("?")[0])[1]


def _as_loss(record: ClientRecord) -> ClientRecord:
    return record.altered(request_class=HTTP_ERROR, error=REJECTED, detail=f"the response {_reason(record)}")
