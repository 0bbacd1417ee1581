"""Sets aside the responses that the load's own state may explain: expired credentials, or a quota it used up. Pure.

A load from a recording never logs in again, so a denial alone does not show that a release signs users out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.kinds import NOT_JUDGED
from pytest_swarm.analysis.responses.changes import Endpoint, baselines_of, endpoint_of
from pytest_swarm.analysis.responses.differences import ResponseBaseline, difference
from swarm_loadgen.patterns import CREDENTIALS, QUOTA
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, SIGNED_OUT, ClientRecord

_QUOTA_STATUSES = (402, 429)
_STALE_STATUSES = (400, 401, 403, 419, 422, 440)
_CLOCK_SKEW_SECONDS = 2.0  # servers disagree on when a token expires


def without_denials(
    records: Sequence[ClientRecord],
    began: float,
    recorded: Mapping[Endpoint, bool],
    *,
    status_only: bool,
    is_final: bool = False,
) -> Sequence[ClientRecord]:
    """Return the records, with the denials since a change `began` as successes that are marked NOT_JUDGED.

    `recorded` has the routes of a recording, and whether each depends on state: it has credentials, or is a write.
    If the records are final, a denial stays if its route succeeded later: an expired token does not recover.
    """
    if not recorded:
        return records
    earlier = {} if status_only else baselines_of(records, began)
    baselines = {key: ResponseBaseline(before) for key, before in earlier.items()}
    denied: set[int] = set()
    accepted: dict[Endpoint, float] = {}
    for record in records:
        if record.finished >= began and (is_stateful := recorded.get((record.method, record.path))) is not None:
            if reports_quota(record) or (is_stateful and _is_denied(record, baselines.get(endpoint_of(record)))):
                denied.add(id(record))
            elif is_final and record.request_class == ANSWERED and (record.status or 0) < 400:
                accepted[record.method, record.path] = max(
                    record.scheduled, accepted.get((record.method, record.path), 0.0)
                )

    def as_counted(record: ClientRecord) -> ClientRecord:
        has_recovered = accepted.get((record.method, record.path), 0.0) > record.finished + _CLOCK_SKEW_SECONDS
        is_tolerated = record.request_class == ANSWERED and record.status in _STALE_STATUSES  # a rejected write
        # A quota does recover, and so may a write that conflicts with earlier ones.
        if not has_recovered or reports_quota(record) or (is_tolerated and record.status in (400, 422)):
            return record.altered(request_class=ANSWERED, error=NOT_JUDGED)
        return record.altered(request_class=HTTP_ERROR) if is_tolerated and record.status == 403 else record

    return [as_counted(record) if id(record) in denied else record for record in records]


def reports_quota(record: ClientRecord) -> bool:
    signs = record.shape.masked_signs if record.shape and (record.status or 0) < 500 else ()
    return record.status in _QUOTA_STATUSES or QUOTA in signs


def _is_denied(record: ClientRecord, baseline: ResponseBaseline | None) -> bool:
    if record.status in _STALE_STATUSES:
        return True
    if not (baseline and record.shape and (found := difference(record, baseline))):
        return False
    # GraphQL and many other APIs report a stale token in the body of a 200.
    return found.error == SIGNED_OUT or (bool(found.error) and CREDENTIALS in record.shape.masked_signs)
