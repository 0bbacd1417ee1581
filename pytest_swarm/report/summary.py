"""Converts results to the types of `summary.json`, and writes that file."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.entry import Entry, ServerEvent
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.loss_groups import group_losses
from pytest_swarm.analysis.phases import Operation, Phase
from pytest_swarm.analysis.resolution import shortest_gap_seen
from pytest_swarm.analysis.scenario_names import folder_name, name_with_file
from pytest_swarm.report.model import (
    BootSeconds,
    CauseSummary,
    ClassCounts,
    ClusterSummary,
    ControlSummary,
    FailureSummary,
    FindingSummary,
    HeldSummary,
    LimitSummary,
    LossGroupSummary,
    LossSummary,
    OperationSummary,
    PhaseSummary,
    Policy,
    ReplacementSummary,
    RoutesSummary,
    RunSummary,
    ServiceSummary,
    Summary,
    WebSocketsSummary,
)
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.scope import ROUTES_LISTED, tested_routes
from swarm_loadgen.record import CLASSES

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.measure.result import Result
    from pytest_swarm.report.failure_archive import FailureArchive

SCHEMA_FILE = Path(__file__).with_name("summary.schema.json")
_LOSSES_LISTED = 100
_GROUPS_LISTED = 50


def write_summary(directory: Path, summary: Summary) -> Path:
    """Write `summary.json` into the folder and return its path."""
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / "summary.json"
    write_atomically(path, json.dumps(msgspec.to_builtins(summary), indent=2) + "\n")
    return path


def summarize_run(
    run: Result, dialect: Dialect = KEYWORDS, *, is_expected: bool = False, regressions: Sequence[str] = ()
) -> RunSummary:
    ledger = run.ledger
    config = run.config
    violations = run.messages(Severity.INVALID)
    losses = sorted(ledger.losses, key=lambda entry: entry.fails_anyway)
    groups = group_losses(ledger.losses)[:_GROUPS_LISTED]
    conclusion, problems = verdict_of(run, dialect, regressions)
    return RunSummary(
        **_target_fields(run),
        scenario=name_with_file(config.scenario),
        test=config.scenario,
        load=config.name,
        folder=f"{folder_name(config.scenario)}/{config.name}",
        users=run.settings.users,
        rate=run.settings.rate,
        requested=ledger.requested,
        sent=ledger.sent,
        lost=ledger.lost,
        classes=ClassCounts(**{name.replace("-", "_"): ledger.counts[name] for name in CLASSES}),
        kinds=dict(ledger.kinds),
        versions=sorted(ledger.versions),
        tasks=list(ledger.tasks),
        longest_gap_seconds=ledger.longest_gap,
        p50_seconds=ledger.percentile(50),
        p99_seconds=ledger.percentile(99),
        operations_seconds=ledger.operations_seconds,
        operations=[summarize_operation(operation) for operation in run.operations],
        phases=[_phase(ledger, phase) for phase in ledger.phases],
        valid=not violations,
        violations=violations,
        unproven=run.messages(Severity.NOTE, Severity.CAVEAT),
        causes=[
            CauseSummary(
                cause=cause.cause.value if cause.code == cause.cause.code else cause.message,
                code=cause.code,
                message=cause.message,
                count=cause.count,
                requests=list(cause.requests),
                advice=cause.advice,
                compose=cause.lines,
                service=cause.service or msgspec.UNSET,
                first=cause.first or msgspec.UNSET,
            )
            for cause in run.causes
        ],
        control=ControlSummary(asked=run.control.asked, failed=run.control.failed, slowest_seconds=run.control.slowest),
        budget=[_limit(verdict) for verdict in run.verdicts],
        balance=ledger.sum_line(),
        verdict=run.verdict(),
        losses=[_loss(entry) for entry in losses[:_LOSSES_LISTED]],
        held=_held(ledger),
        websockets=_websockets(ledger.websockets),
        streams=_websockets(ledger.streams),
        loss_groups=msgspec.convert(groups, list[LossGroupSummary], from_attributes=True) or msgspec.UNSET,
        changes=ledger.told_changes or msgspec.UNSET,
        gaps=run.messages(Severity.UNPROVEN) or msgspec.UNSET,
        routes=_routes(run) if conclusion.commits else msgspec.UNSET,
        status=run.status.value,
        problems=problems,
        conclusion=conclusion,
        expected=is_expected or msgspec.UNSET,
        accepted_lost=ledger.lost - run.judged.lost if run.outside_downtime else msgspec.UNSET,
        audits=run.audits if run.audits.present() else msgspec.UNSET,
        findings=[FindingSummary(finding.code, finding.severity.value, str(finding)) for finding in run.findings]
        or msgspec.UNSET,
    )


def _routes(run: Result) -> RoutesSummary:
    routes = tested_routes(run)
    return RoutesSummary(count=len(routes), names=routes[:ROUTES_LISTED])


def _target_fields(run: Result) -> dict[str, Any]:
    if (service := run.service) is None:
        seen = shortest_gap_seen(run.ledger)
        return {"address": run.address, **({} if seen is None else {"seen_gap_seconds": seen})}
    return {
        "engine": service.engine,
        "docker_version": service.docker_version or msgspec.UNSET,
        "service": ServiceSummary(image=service.image, replicas=service.replicas),
        "policy": Policy(**dataclasses.asdict(service.policy)),
    }


def summarize_failure(archive: FailureArchive) -> FailureSummary:
    return FailureSummary(
        test=archive.test, archive=str(archive.path), missing=list(archive.missing), digest=archive.digest
    )


def summarize_cluster(cluster: Cluster) -> ClusterSummary:
    return ClusterSummary(
        engine=cluster.engine.name,
        nodes=len(cluster.nodes),
        managers=cluster.managers,
        docker_version=cluster.docker_version,
        boot_seconds=msgspec.convert(cluster.boot_times, BootSeconds, from_attributes=True),
    )


def _held(ledger: Ledger) -> HeldSummary | msgspec.UnsetType:
    times = [entry.record.held_seconds or 0.0 for entry in ledger.held]
    return HeldSummary(requests=len(times), longest_seconds=max(times)) if times else msgspec.UNSET


def _websockets(held: WebSockets | None) -> WebSocketsSummary | msgspec.UnsetType:
    if held is None:
        return msgspec.UNSET
    return WebSocketsSummary(
        clients=held.clients,
        clients_cut=held.clients_cut,
        kinds=dict(held.kinds),
        longest_gap_seconds=held.longest_gap,
        away=held.away,
    )


def _limit(verdict: Verdict) -> LimitSummary:
    return LimitSummary(
        key=verdict.key, allowed=verdict.allowed, seen=verdict.seen, kept=verdict.is_kept, text=str(verdict)
    )


def summarize_operation(operation: Operation) -> OperationSummary:
    return OperationSummary(
        name=operation.name,
        started=operation.started,
        seconds=operation.seconds if math.isfinite(operation.seconds) else None,
        is_fault=operation.is_fault,
        replacements=msgspec.convert(operation.replacements, list[ReplacementSummary], from_attributes=True),
    )


def _phase(ledger: Ledger, phase: Phase) -> PhaseSummary:
    return PhaseSummary(
        name=phase.name,
        started=phase.started,
        seconds=phase.finished - phase.started,
        requests_started=sum(entry.phase is phase for entry in ledger.entries),
    )


def _loss(entry: Entry) -> LossSummary:
    return LossSummary(
        request_id=entry.record.request_id,
        request_class=entry.request_class,
        kind=entry.kind,
        phase=entry.ended_in.name,
        received_by=_places(entry.received),
        finished_by=_places(entry.finished),
        story=entry.story(),
    )


def _places(events: tuple[ServerEvent, ...]) -> list[str]:
    return [f"{event.task}@{event.node}" for event in events]
