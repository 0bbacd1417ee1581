"""The explainers that every run has. The optional checks add their own. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping

from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.budget import format_figure
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.cpu_pressure import describe_shortage
from pytest_swarm.analysis.findings import Code, FindingKind, Severity
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.differences import DifferenceCode
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict import clients
from pytest_swarm.verdict.downtime_budget import line_that_accepts
from pytest_swarm.verdict.drafts import Draft
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Routine, Topic
from pytest_swarm.verdict.loss_problems import loss_drafts
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.scope import has_untested_assets
from pytest_swarm.verdict.stack_problems import ServicesExplainer
from pytest_swarm.verdict.text import with_config
from pytest_swarm.verdict.wording import Versions
from swarm_loadgen.ids import path_without_ids

COMMON_LIMITS = (Code.NO_REQUEST_LOG, Code.NO_VERSION_HEADER)
"""Most services have these limits, so only a pass states them, and last."""
NOT_DOCKER = "this result does not apply to Docker's swarm mode: test that with {prefix}engine=docker"
_HIDDEN = "swarmd hides losses that Docker's swarm mode would have."
_NO_ASSETS = Message("the page's scripts and styles were not requested: test them with {use.assets:True}")
_UNTESTED: Mapping[FindingKind, str] = {
    Code.NO_REQUEST_LOG: "duplicates",
    Code.NO_REQUEST_IDS: "duplicates",
    Code.NO_VERSION_HEADER: "which version responded",
}


class LossesExplainer(Explainer):
    topic = Topic.REQUESTS
    warning_kinds = (Code.ALL_FAILED, Code.LOCUSTFILE_ERROR, Code.BROKEN_ASSETS, Code.NOT_CHECKED)

    def symptoms(self, run: ExplainedRun) -> Iterable[Draft]:
        return loss_drafts(run, Versions.of(run))

    def closing_notes(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        if run.service is None or run.status is not Status.PASSED or run.judged.lost:
            return
        if has_untested_assets(run):
            yield _NO_ASSETS.render(dialect)
        yield resolution_line(run.ledger)
        for finding in run.findings:
            if finding.severity is Severity.NOTE and finding.kind in COMMON_LIMITS:
                yield finding.message.render(dialect)

    def routine(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Routine]:
        yield Routine(NOT_DOCKER.format(prefix=dialect.option_prefix), ("Docker's swarm mode",))
        yield Routine(_NO_ASSETS.render(dialect), ("assets",))
        yield Routine(resolution_line(run.ledger))
        for finding in run.findings:
            if finding.kind in _UNTESTED:
                yield Routine(finding.message.render(dialect), (_UNTESTED[finding.kind],))


class OrchestrationExplainer(Explainer):
    topic = Topic.TASKS

    def facts(self, run: ExplainedRun) -> Iterable[str]:
        return run.audits.orchestration.facts() if run.audits.orchestration else ()

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        if hidden := run.service.hidden_losses if run.service else ():
            text = " ".join([_HIDDEN, *(loss.text for loss in hidden)])
            config = [fixes.render(loss.fixes) for loss in hidden if loss.fixes]
            if downtimes := dict(loss.downtime for loss in hidden if loss.downtime):
                config.append(line_that_accepts(downtimes, run, dialect))
            yield with_config(text, "\n".join(config))


class ChangedResponsesExplainer(Explainer):
    topic = Topic.RESPONSES

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterable[str]:
        unreported = [change for change in run.ledger.changes if not _is_reported_by_sweeps(run, change)]
        changes = tuple(change for change in unreported if not _shortage_during(run, change))
        return dataclasses.replace(run.ledger, changes=changes).change_lines()

    def notes(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        for change in run.ledger.changes:
            if shortage := _shortage_during(run, change):
                yield f"the latency was not judged, because the machine was short of CPU ({shortage}): {change}"


def _shortage_during(run: Measured, change: Change) -> str | None:
    """Return the machine's shortage of CPU while responses were slower, if any: that delays any version."""
    if run.service is None or change.difference.code is not DifferenceCode.SLOWER:
        return None
    ended = max(entry.record.finished for entry in run.ledger.entries)
    return describe_shortage(run.service.cpu_samples, [(change.first, ended)])


def _is_reported_by_sweeps(run: Measured, change: Change) -> bool:
    """The sweeps compare the JSON shapes of the load's responses too."""
    if run.audits.sweeps is None or not change.difference.is_of_json_shape:
        return False
    paths = [cell.subject.name.partition(" ")[2] for cell in run.audits.sweeps.changed(Aspect.SHAPE)]
    return path_without_ids(change.path) in paths


class ConnectionsExplainer(Explainer):
    """WebSockets, streams, and requests that waited for a task."""

    topic = Topic.CHANGE

    def facts(self, run: ExplainedRun) -> Iterator[str]:
        yield from clients.held_lines(run.ledger)
        waits = [entry.record.held_seconds or 0.0 for entry in run.ledger.held]
        if waits:
            longest = format_figure(max(waits), "seconds")
            yield f"{counted(len(waits), 'request')} waited for a task, the longest {longest}"

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterable[str]:
        return clients.cut_lines(run.judged)


_CORE = (
    LossesExplainer(),
    ServicesExplainer(),
    OrchestrationExplainer(),
    ChangedResponsesExplainer(),
    ConnectionsExplainer(),
)


def explainers_of(run: Measured, optional: Iterable[Explainer]) -> list[Explainer]:
    """Return the explainers that apply to the run. Within a topic, those of the core come first."""
    applying = [explainer for explainer in (*_CORE, *optional) if explainer.applies_to(run)]
    return sorted(applying, key=lambda explainer: explainer.topic)
