"""How closely the stand-in for IPVS followed Docker's decisions during a load. Pure."""

from __future__ import annotations

import bisect
import statistics
from collections.abc import Sequence
from typing import Annotated, NamedTuple

from msgspec import Meta

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.findings import Code, RunFinding

MAX_LAG_SECONDS = 0.5
"""A late new task hides the losses of its start. A late withdrawal causes losses once it nears Docker's 2 s."""


class Synchronization(NamedTuple):
    """One pass of the stand-in: when it began to read Docker's endpoints, and when they were in the kernel."""

    began: float
    finished: float


class StandInAudit(Audit, frozen=True, kw_only=True):
    """On a kernel without IPVS, nftables balanced Docker's published ports and virtual IPs."""

    decisions: Annotated[int, Meta(description="How often a node's engine added, withdrew or removed a task.")]
    median_lag_seconds: Annotated[float, Meta(description="The time from a decision until nftables applied it.")]
    max_lag_seconds: float
    unread_nodes: Annotated[tuple[str, ...], Meta(description="Running nodes whose lag is unknown.")] = ()
    crashed_nodes: Annotated[tuple[str, ...], Meta(description="No longer set: see the finding `engine-crashed`.")] = ()
    late_periods: Annotated[tuple[Period, ...], Meta(description="The lags beyond the limit.")] = ()

    @classmethod
    def of(cls, lags: Sequence[Period], unread_nodes: Sequence[str]) -> StandInAudit:
        seconds = [lag.until - lag.since for lag in lags]
        return cls(
            decisions=len(lags),
            median_lag_seconds=statistics.median(seconds) if lags else 0.0,
            max_lag_seconds=max(seconds, default=0.0),
            unread_nodes=tuple(unread_nodes),
            late_periods=tuple(lag for lag in lags if lag.until - lag.since > MAX_LAG_SECONDS),
        )

    def findings(self) -> Sequence[RunFinding]:
        findings = [Code.IPVS_STAND_IN(lag=self.max_lag_seconds)]
        if self.max_lag_seconds > MAX_LAG_SECONDS:
            findings.append(Code.STAND_IN_LAGGED(lag=self.max_lag_seconds, limit=MAX_LAG_SECONDS))
        if self.unread_nodes:
            findings.append(Code.STAND_IN_UNREAD(nodes=", ".join(self.unread_nodes)))
        return findings


def lags_on_node(
    decisions: Sequence[float], synchronizations: Sequence[Synchronization], interruptions: Sequence[float], now: float
) -> list[Period]:
    """Return when each of one node's decisions waited for the next synchronization, or has waited until `now`.

    A decision is left out if a fault or an engine's start interrupted that wait: the node was then not balancing.
    """
    lags = []
    for decided in decisions:
        index = bisect.bisect_left(synchronizations, decided, key=lambda each: each.began)
        applied = synchronizations[index].finished if index < len(synchronizations) else now
        if not any(decided <= moment <= applied for moment in interruptions):
            lags.append(Period(decided, applied))
    return lags
