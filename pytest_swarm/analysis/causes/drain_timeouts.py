"""Reports the drains that reached their timeout, although that lost no request. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.causes import Cause, LossCause
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.task_lifetimes import TaskLifetime


def drain_timeouts(
    service: str, tasks: Sequence[TaskLifetime], labels: Mapping[str, str], causes: Sequence[LossCause], since: float
) -> Iterator[RunFinding]:
    """A service that sets its own timeout expects to reach it, and a cause of losses already has the advice."""
    count = sum(task.drain_timed_out for task in tasks if task.finished >= since)
    is_known = "swarm.drain-timeout" in labels or any(found.cause is Cause.DRAIN_TIMEOUT for found in causes)
    if count and not is_known:
        yield Code.DRAIN_TIMED_OUT(count=count, service=service)
