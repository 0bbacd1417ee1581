"""Packs the chart of a run, or of what a test observed without a load."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.audits.policy import ServicePolicy
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.dns_spans import DnsSpan
from pytest_swarm.analysis.leader_spans import LeaderSpan
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.report.figure import figure_of, packed, rounded
from pytest_swarm.report.process_outcome import Drawing
from pytest_swarm.report.timeline import Timeline, build_timeline, timeline_without_load

if TYPE_CHECKING:
    from pytest_swarm.measure.result import Result


def draw(run: Result) -> Drawing:
    timeline = build_timeline(run.ledger, run.operations, run.task_spans)
    seconds, since = run.judged.longest_silence
    figure = {
        **figure_of(timeline),
        **_of_cluster(run.lanes, timeline),
        "replicas": [_replicas(policy, timeline) for policy in run.audits.policy.services] if run.audits.policy else [],
        "downtime": {"started": rounded(since - timeline.origin), "seconds": rounded(seconds)},
    }
    return Drawing(origin=timeline.origin, figure=packed(figure))


def draw_without_load(began: float, ended: float, operations: Sequence[Operation], lanes: ClusterLanes) -> Drawing:
    timeline = timeline_without_load(began, ended, operations)
    figure = {**figure_of(timeline), **_of_cluster(lanes, timeline), "replicas": []}
    return Drawing(origin=timeline.origin, figure=packed(figure))


def _of_cluster(lanes: ClusterLanes, timeline: Timeline) -> dict[str, Any]:
    dns: dict[str, dict[str, list[dict[str, Any]]]] = {}
    for lane in lanes.dns:
        dns.setdefault(lane.name, {}).setdefault(lane.node, []).extend(_clipped(lane.spans, timeline))
    return {
        "leaders": list(_clipped(lanes.leaders, timeline)),
        "dns": [
            {"name": name, "nodes": [{"label": node, "spans": spans} for node, spans in nodes.items()]}
            for name, nodes in dns.items()
        ],
    }


def _clipped(spans: Iterable[DnsSpan | LeaderSpan], timeline: Timeline) -> Iterator[dict[str, Any]]:
    """Yield the parts of the spans that lie within the chart, in seconds since its origin."""
    for span in spans:
        started = max(span.started - timeline.origin, timeline.started)
        finished = min(span.finished - timeline.origin, timeline.finished)
        if started < finished:
            yield {**vars(span), "started": rounded(started), "finished": rounded(finished)}


def _replicas(policy: ServicePolicy, timeline: Timeline) -> dict[str, Any]:
    def within(time: float) -> float:
        return rounded(min(max(time - timeline.origin, timeline.started), timeline.finished))

    return {
        "service": policy.service,
        "fewest": policy.fewest_serving,
        "minimum": policy.minimum,
        "steps": [{"started": within(count.since), "tasks": count.tasks} for count in policy.serving],
        "violations": [
            {"time": within(each.time), "rule": each.rule, "message": each.message} for each in policy.violations
        ],
    }
