"""Sets aside the responses that the load's own state may explain: expired credentials, or a quota it used up. Pure.

A load from a recording never logs in again, so a denial alone does not show that a release signs users out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.changes import Endpoint, baselines_of, endpoint_of
from pytest_swarm.analysis.differences import ResponseBaseline, difference
from pytest_swarm.analysis.kinds import NOT_JUDGED
from swarm_loadgen.record import ANSWERED, SIGNED_OUT, ClientRecord

_QUOTA_STATUSES = (402, 429)
_FORBIDDEN = 403  # for a stale token, and for a quota
_STALE_STATUSES = (400, 401, _FORBIDDEN, 419, 422, 440)
_CLOCK_SKEW_SECONDS = 2.0  # servers disagree on when a token expires


def without_denials(
    records: Sequence[ClientRecord], began: float, recorded: Mapping[Endpoint, bool], *, is_final: bool = False
) -> Sequence[ClientRecord]:
    """Return the records, with the denials since a change `began` as successes that are marked NOT_JUDGED.

    `recorded` has the routes of a recording, and whether each depends on state: it has credentials, or is a write.
    If the records are final, a denial stays if its route succeeded later: an expired token does not recover.
    """
    if not recorded:
        return records
    baselines = {key: ResponseBaseline(before) for key, before in baselines_of(records, began).items()}
    denied: set[int] = set()
    accepted: dict[Endpoint, float] = {}
    for each in records:
        if each.finished >= began and (is_stateful := recorded.get((each.method, each.path))) is not None:
            if each.status in _QUOTA_STATUSES or (is_stateful and _is_denied(each, baselines.get(endpoint_of(each)))):
                denied.add(id(each))
            elif is_final and each.request_class == ANSWERED and (each.status or 0) < 400:
                accepted[each.method, each.path] = max(each.scheduled, accepted.get((each.method, each.path), 0.0))

    def as_counted(record: ClientRecord) -> ClientRecord:
        has_recovered = accepted.get((record.method, record.path), 0.0) > record.finished + _CLOCK_SKEW_SECONDS
        is_proven = has_recovered and record.status not in (*_QUOTA_STATUSES, _FORBIDDEN)  # a quota does recover
        return record if is_proven else record.altered(request_class=ANSWERED, error=NOT_JUDGED)

    return [as_counted(each) if id(each) in denied else each for each in records]


def _is_denied(record: ClientRecord, baseline: ResponseBaseline | None) -> bool:
    if record.status in _STALE_STATUSES:
        return True
    found = difference(record, baseline) if baseline and record.shape else None
    # GraphQL and many other APIs report a stale token in the body of a 200.
    return found is not None and (found.error == SIGNED_OUT or bool(found.error and record.shape and record.shape.keys))
