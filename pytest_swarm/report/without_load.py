"""Reports the DNS watches and leader failovers of a test that belong to none of its loads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pytest_swarm.cluster.orchestration_log import audit_of
from pytest_swarm.report.drawing import draw_without_load
from pytest_swarm.report.model import OrchestrationSummary
from pytest_swarm.report.process_outcome import Drawing
from pytest_swarm.report.summary import summarize_operation

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster

_MARGIN_SECONDS = 0.5
"""Shows the leader before a failover and after it."""


def observed_without_load(test: str, cluster: Cluster, start: int) -> list[tuple[OrchestrationSummary, Drawing]]:
    """Return one entry, or none. `start` is the number of records that the cluster's log had before the test."""
    records = cluster.orchestration.not_taken(start)
    if not records:
        return []
    began = min(record.started for record in records)
    ended = max(record.finished for record in records)
    operations = [each for each in cluster.operations if each.started <= ended and each.finished >= began]
    lanes = cluster.orchestration.lanes(records, [record.started for record in records if not record.dns])
    summary = OrchestrationSummary(
        test=test,
        engine=cluster.engine.name,
        result=audit_of(records, operations, cluster.services),
        operations=list(map(summarize_operation, operations)),
    )
    return [(summary, draw_without_load(began - _MARGIN_SECONDS, ended + _MARGIN_SECONDS, operations, lanes))]
