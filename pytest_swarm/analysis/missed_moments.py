"""Reports the updates that ended before the moment at which a test wanted to disturb them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.phases import Operation

_ADVICE = {
    "starting": "give the service a healthcheck, so that a new task is starting until it passes",
    "between-batches": "set a delay of a few seconds, and use more replicas than the parallelism",
    "monitoring": "set monitor to a few seconds, and a failure_action other than 'continue'",
}
_AFTER_FAILURE = "the update failed, so fix that or choose an earlier moment"


def missed_moments(operations: Iterable[Operation]) -> Iterator[RunFinding]:
    """Yield a finding for each such update, with the setting that makes its moment come."""
    for operation in operations:
        if moment := operation.missed_moment:
            advice = _AFTER_FAILURE if operation.has_failed else _ADVICE[moment]
            yield Code.MOMENT_MISSED(moment=moment, advice=advice)
