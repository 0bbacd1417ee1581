"""The explainers that every run has. The optional checks add their own. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.budget import format_figure
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.hidden_losses import HiddenLoss, counted_losses
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.cpu_pressure import describe_shortage
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.metrics import HIDDEN_KEY
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.differences import DifferenceCode
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict import clients
from pytest_swarm.verdict.acceptance import line_that_accepts
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.loss_problems import loss_claims, loss_harms
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.scope import has_untested_assets
from pytest_swarm.verdict.stack_problems import ServicesExplainer
from pytest_swarm.verdict.text import with_config
from pytest_swarm.verdict.wording import Versions
from swarm_loadgen.ids import path_without_ids

COMMON_LIMITS = (Code.NO_REQUEST_LOG, Code.NO_VERSION_HEADER)
"""Most services have these limits, so only a pass states them, and last."""
_HIDDEN = "swarmd hides losses that Docker's swarm mode would have."
_NO_ASSETS = Message("the page's scripts and styles were not requested: test them with {use.assets:True}")


class OrchestrationProblem(ProblemKind):
    HIDDEN_LOSS = Rank.LOSSES, "Docker's swarm mode can lose requests to {subject}, which swarmd has kept"


class LossesExplainer(Explainer):
    topic = Topic.REQUESTS
    warning_kinds = (Code.ALL_FAILED, Code.LOCUSTFILE_ERROR, Code.BROKEN_ASSETS, Code.NOT_CHECKED)

    def harms(self, run: ExplainedRun) -> Iterable[Harm]:
        return loss_harms(run, Versions.of(run))

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterable[Claim | Consequence]:
        return loss_claims(harms)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        if run.service is None or run.status is not Status.PASSED or run.judged.lost:
            return
        if has_untested_assets(run):
            yield Section.CLOSING_NOTE.routine(_NO_ASSETS.render(dialect), untested="assets")
        yield Section.CLOSING_NOTE.routine(resolution_line(run.ledger))
        for finding in run.findings:
            if finding.kind in COMMON_LIMITS:
                yield Section.CLOSING_NOTE.routine(finding.message.render(dialect))


class OrchestrationExplainer(Explainer):
    topic = Topic.TASKS

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        for loss in _failing_hidden_losses(run):
            proof = Source.TASKS("seen", loss.seen).with_fix(loss.advice, () if loss.downtime else loss.fixes)
            yield OrchestrationProblem.HIDDEN_LOSS(loss.service, proof, steps={Step.ROLLOUT}, keys={HIDDEN_KEY})

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for loss, draft in itertools.product(_failing_hidden_losses(run), drafts):
            if draft.claim.cause != (OrchestrationProblem.HIDDEN_LOSS, loss.service):
                continue
            if loss.downtime:
                draft.acceptance = [Fix(instruction=line_that_accepts(dict([loss.downtime]), run, dialect))]
            if HIDDEN_KEY not in run.budget.limits:
                draft.accepted_by = f"{dialect.option_prefix}engine=swarmd, if you deploy with swarmd"

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        if run.audits.orchestration:
            yield from map(Section.FACT, run.audits.orchestration.facts())
        losses = run.service.hidden_losses if run.service else ()
        # The sample is never deployed, so what it would lose on Docker needs no fix.
        if hidden := [loss for loss in losses if not loss.is_of_sample and loss not in _failing_hidden_losses(run)]:
            text = " ".join([_HIDDEN, *(loss.text for loss in hidden)])
            config = [fixes.render(loss.fixes) for loss in hidden if loss.fixes]
            if downtimes := dict(loss.downtime for loss in hidden if loss.downtime):
                config.append(line_that_accepts(downtimes, run, dialect))
            yield Section.WARNING(with_config(text, "\n".join(config)))


def _failing_hidden_losses(run: Measured) -> list[HiddenLoss]:
    if run.service is None or not any(verdict.key == HIDDEN_KEY for verdict in run.broken):
        return []
    return counted_losses(run.service.hidden_losses, run.budget)


class ChangedResponsesExplainer(Explainer):
    topic = Topic.RESPONSES

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        unreported = [change for change in run.ledger.changes if not _is_reported_by_sweeps(run, change)]
        changes = tuple(change for change in unreported if not _other_reason_for(run, change))
        yield from map(Section.WARNING, dataclasses.replace(run.ledger, changes=changes).change_lines())
        for change in run.ledger.changes:
            if reason := _other_reason_for(run, change):
                yield Section.NOTE(f"the latency was not judged, because {reason}: {change}")


def _other_reason_for(run: Measured, change: Change) -> str | None:
    """Return what would have delayed the responses of any version, if they became slower."""
    if run.service is None or change.difference.code is not DifferenceCode.SLOWER:
        return None
    if any(operation.is_fault for operation in run.operations):
        return "the test injected a fault"
    ended = max(entry.record.finished for entry in run.ledger.entries)
    shortage = describe_shortage(run.service.cpu_samples, [(change.first, ended)])
    return f"the machine was short of CPU ({shortage})" if shortage else None


def _is_reported_by_sweeps(run: Measured, change: Change) -> bool:
    """The sweeps compare the JSON shapes of the load's responses too."""
    if run.audits.sweeps is None or not change.difference.is_of_json_shape:
        return False
    paths = [cell.subject.name.partition(" ")[2] for cell in run.audits.sweeps.changed(Aspect.SHAPE)]
    return path_without_ids(change.path) in paths


class ConnectionsExplainer(Explainer):
    """WebSockets, streams, and requests that waited for a task."""

    topic = Topic.CHANGE

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield from map(Section.FACT, clients.held_lines(run.ledger))
        waits = [entry.record.held_seconds or 0.0 for entry in run.ledger.held]
        if waits:
            longest = format_figure(max(waits), "seconds")
            yield Section.FACT(f"{counted(len(waits), 'request')} waited for a task, the longest {longest}")
        yield from map(Section.WARNING, clients.cut_lines(run.judged))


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
