"""Keeps the sweeps of a release apart from the restarts whose downtime the budget accepts."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.log_errors import failures_in
from pytest_swarm.analysis.task_lifetimes import gaps_between, lifetimes_of, planned_gaps
from pytest_swarm.checks.downtime.outage_logs import unrelated_lines
from pytest_swarm.runtime import clock
from pytest_swarm.stack.release import Release

_RECONNECT_SECONDS = 5.0


class AcceptedRestarts:
    """The restarts of the services `names`, from the budget key `downtime`. That key judges their duration."""

    def __init__(self, release: Release, names: Collection[str]) -> None:
        self._release = release
        self._names = names
        self._affected: set[tuple[str, Period]] = set()
        """The services that logged a connection error in a period."""

    def await_reconnects(self) -> float:
        """Give the clients of a restarted service time to reconnect. Return when that time ended, or 0."""
        ended = max((period.until for _, period in self._periods()), default=0.0)
        time.sleep(max(ended - clock.now(), 0.0))
        return ended

    def periods(self) -> list[Period]:
        return [period for _, period in self._periods()]

    def without_their_errors(self, service: str, lines: list[LogLine]) -> list[LogLine]:
        """Return the lines of a service's log, without what it logged because another was down."""
        for name, period in self._periods():
            during = [line for line in lines if period.overlaps(line.time, line.time)]
            explained = set(during).difference(unrelated_lines(during, name))
            if _has_failure([line for line in during if line in explained]):
                self._affected.add((service, period))
            lines = [line for line in lines if line not in explained]
        return lines

    def explains_job(self, worker: str, began: float, ended: float) -> bool:
        """Whether a job failed while its worker logged the errors of a restart. Read the logs first."""
        return any(service == worker and period.overlaps(began, ended) for service, period in self._affected)

    def _periods(self) -> list[tuple[str, Period]]:
        periods = []
        for name, service in self._release.services.items():
            gaps = gaps_between(lifetimes_of(service.transitions)) if name in self._names else []
            for gap in planned_gaps(gaps, self._release.swarm.operations):
                periods.append((name, Period(gap.last.left_service - gap.last.near, gap.until + _RECONNECT_SECONDS)))
        return periods


def _has_failure(lines: Sequence[LogLine]) -> bool:
    return any(failures_in([line.text for line in lines]))
