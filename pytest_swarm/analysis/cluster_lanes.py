"""The orchestrator's lanes in the report's chart. Pure."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.dns_spans import DnsLane
from pytest_swarm.analysis.leader_spans import LeaderSpan


@dataclasses.dataclass(frozen=True)
class ClusterLanes:
    """What a chart shows of the orchestrator. There are no leaders unless a fault was injected."""

    leaders: tuple[LeaderSpan, ...] = ()
    dns: tuple[DnsLane, ...] = ()
