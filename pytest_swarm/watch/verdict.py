"""The parts of the verdict that only a watched deploy has: its command, its undo and its downtime. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.findings import Code, FindingKind
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.clients import asset_count, broken_asset_lines, format_duration, keep_alive_lines
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.loss_problems import LossProblem
from pytest_swarm.verdict.outcome import SURVIVED, Measured, Status, Undo
from pytest_swarm.watch.outage import outage_of
from pytest_swarm.watch.refusals import are_partial_refusals
from pytest_swarm.watch.url_findings import is_still_old_version

NAME_THE_VERSION = "let --undo name the version to restore, such as kubectl rollout undo --to-revision=N"
_FIXES: Mapping[FindingKind, str] = {
    Code.NO_CHANGE_SEEN: "If the deploy continued after the command, raise --after, such as to 60s",
    Code.ONLY_CACHED: "Use a URL that is not cached, or reach the origin server with --connect-to",
    Code.VERSIONS_STILL_MIXED: "If the deploy was still in progress, raise --after, such as to 60s; if not, a server "
    "has kept the old version",
}
_PHASES = {"update": "during", "undo": "during the undo"}
_NOTICEABLE_SECONDS = 0.1
"""Users do not notice a shorter downtime, and a busy machine causes many."""
_LARGE_UPLOAD_BYTES = 100_000
_RECOVERED_AFTER = 5
"""The service counts as recovered if this many requests succeeded after the last loss."""


class DeployProblem(ProblemKind):
    UNDO_FAILED = (
        Rank.URGENT,
        "The undo {how}, so the deploy was not rolled back",
        "Check what is deployed, and roll back by hand.",
    )
    DEPLOY_SURVIVED = Rank.URGENT, SURVIVED
    INTERRUPTED = Rank.URGENT, "The deploy command was interrupted, and may be half done", "Check what is deployed."
    COMMAND_FAILED = Rank.URGENT, "The deploy command failed with status {subject}"
    UNDONE = Rank.LIMIT, "The budget broke during the deploy, so the deploy was undone"
    PARTLY_REFUSED = (
        Rank.LOSSES,
        "New connections were refused in short bursts, while others succeeded",
        "Keep the old server listening until the balancer has dropped it, as a preStop pause of a few seconds does in "
        "Kubernetes. Also check that the balancer adds a new server only once it listens.",
        "",
    )


class DeployExplainer(Explainer):
    topic = Topic.CHANGE

    def applies_to(self, run: Measured) -> bool:
        return run.service is None and run.measures_update and bool(run.operations)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        change = run.change
        if change.undo and change.undo.failure:
            yield DeployProblem.UNDO_FAILED(proof=Source.EXITS("undo", change.undo.command), how=change.undo.failure)
        if change.has_survived:
            yield DeployProblem.DEPLOY_SURVIVED()
        if change.was_interrupted and change.is_half_done:
            yield DeployProblem.INTERRUPTED(proof=None if change.undo else Source.EXITS("command", change.command))
        elif change.exit_status and not change.was_interrupted:
            yield DeployProblem.COMMAND_FAILED(change.exit_status)
        # A limit that broke while the deploy ran may hold for the whole run, as a percentile does.
        if change.undo and not run.broken:
            yield Harm(DeployProblem.UNDONE.claim().citing("limit", *map(str, change.undo.broken)))

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
        undone = [harm for harm in harms if harm.kind is DeployProblem.UNDONE]
        if reason := next((harm for harm in harms if harm not in undone), None):
            yield Consequence(reason, None, undone)
        for harm in harms:
            if harm.kind is LossProblem.UNAVAILABLE and are_partial_refusals(harm.losses, run.ledger.entries):
                assert harm.claim.proof is not None
                yield DeployProblem.PARTLY_REFUSED.claim(proof=harm.claim.proof.with_fix("")).about(harm)

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        """Add the downtime, and what makes an unproven run count."""
        losing = sorted((draft for draft in drafts if draft.losses), key=lambda draft: -len(draft.losses))
        if losing:
            losing[0].add("down", _downtime(run))
        for draft in drafts:
            if draft.losses and draft.code == Cause.FILE_UNKNOWN.code:
                draft.add("assets", *broken_asset_lines(_assets(run)))
            if isinstance(draft.kind, FindingKind) and draft.kind in _FIXES:
                draft.when_to_accept.append(_fix(draft.kind, run.ledger))

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.SUBJECT(_subject(run))
        yield from map(Section.WARNING, _warnings(run))
        yield from map(Section.FACT, _facts(run))
        yield from map(Section.CLOSING_NOTE, _upload_lines(run))
        if run.status is Status.PASSED and not run.ledger.lost:
            clauses = ["one deploy is one sample", resolution_line(run.ledger)]
            yield Section.CLOSING_NOTE("; ".join(filter(None, clauses)))


def _subject(run: Measured) -> str:
    text = run.address
    if run.change.command:
        text += f"  `{run.change.command}` in {run.operations[0].seconds:.1f} s"
    if run.change.undo and not run.change.undo.failure:
        text += ", then undone"
    return text


def _warnings(run: Measured) -> Iterator[str]:
    # A pass does not show the evidence of the losses that its budget allows.
    if not run.ledger.lost or run.status is Status.PASSED:
        yield _downtime(run, only_long=True)
    if run.change.cut_short and run.status is not Status.INVALID and not run.change.was_interrupted:
        yield f"only a part of the run was measured: {run.change.cut_short}"
    undo = run.change.undo
    began = run.operations[0].started
    if undo and is_still_old_version([entry.record for entry in _pages(run)], began, undo.started):
        yield (
            "no response had shown a new version before the undo. A rollback by one release may have replaced "
            f"the good one: check what is running, and {NAME_THE_VERSION}"
        )


def _facts(run: Measured) -> Iterator[str]:
    began = run.operations[0].started
    if run.change.undo:
        yield from undo_lines(run.change.undo, run.ledger, began)
    if run.change.was_interrupted and not run.change.is_half_done:
        yield "the interruption came after the command had ended"
    if run.status is Status.UNPROVEN and any(finding.kind is Code.NO_CHANGE_SEEN for finding in run.findings):
        return  # the figures say nothing about a deploy
    yield from keep_alive_lines(_pages(run), began)
    if not (run.ledger.lost or _downtime(run, only_long=True)):
        yield _downtime(run)
    if run.settings.assets:
        yield asset_count(_assets(run))
    if run.ledger.entries:
        yield _latency_line(run.ledger)


def _fix(kind: FindingKind, ledger: Ledger) -> str:
    if kind is not Code.NO_CHANGE_SEEN:
        return f"{_FIXES[kind]}."
    named = f"all responses name version {', '.join(ledger.versions)}" if ledger.names_versions else ""
    return f"{_FIXES[kind]}; {named or 'if not, let the service send an X-Version header'}."


def _downtime(run: Measured, *, only_long: bool = False) -> str:
    outage = outage_of(run.ledger, run.operations[0].started)
    if outage.is_open:
        last = max((entry.record for entry in run.ledger.entries), key=lambda record: record.scheduled)
        what = "down" if last.status is None else "failing"
        return f"the service was still {what} when the run ended, after {format_duration(outage.seconds)}"
    # At a low rate, the interval between two requests is no downtime.
    noticeable = max(_NOTICEABLE_SECONDS, 2 / (run.settings.rate or 1))
    if not outage.is_long and (only_long or outage.seconds < noticeable):
        return ""
    offset = outage.started - run.operations[0].started
    when = f"{abs(offset):.1f} s {'after' if round(offset, 1) >= 0 else 'before'} the command began"
    return f"downtime: {format_duration(outage.seconds)}, from {when}"


def _pages(run: Measured) -> list[Entry]:
    paths = {route.name for route in run.settings.routes} or {run.settings.shown_path}
    return [entry for entry in run.ledger.entries if entry.record.path in paths]


def _assets(run: Measured) -> list[Entry]:
    path = run.settings.shown_path
    return [entry for entry in run.ledger.entries if entry.record.path != path] if run.settings.assets else []


def undo_lines(undo: Undo, ledger: Ledger, began: float) -> Iterator[str]:
    """Describe when the budget broke, how the undo ended, and how long users were affected."""
    ran = f"{undo.finished - undo.started:.1f} s"
    what = f"{undo.failure} after {ran}" if undo.failure else f"ran for {ran}"
    limits = "; ".join(map(str, undo.broken))
    yield f"the budget broke {undo.broke - began:.1f} s after the command began ({limits}); `{undo.command}` {what}"
    lost = [entry.record for entry in ledger.losses if entry.record.finished >= began]
    if not lost:
        return
    last_lost = max(record.scheduled for record in lost)
    later = [entry.record.finished for entry in ledger.entries if entry.record.scheduled > last_lost]
    if len(later) < _RECOVERED_AFTER:
        after = [entry for entry in ledger.entries if entry.record.scheduled >= undo.finished]
        if still := sum(entry.is_lost for entry in after):
            yield f"the service has not recovered: {still} of {len(after)} requests were lost after the undo"
        return
    recovered = min(later)
    seconds = recovered - max(min(record.scheduled for record in lost), began)
    was_over = recovered < undo.broke and max(record.finished for record in lost) < undo.broke
    when = "before" if was_over else f"{max(recovered - undo.broke, 0.0):.1f} s after"
    impact = f"users were affected for {seconds:.1f} s, with {len(lost) / seconds:.0f} requests lost per second"
    yield f"the service recovered {when} the budget broke; {impact}"


def _upload_lines(run: Measured) -> Iterator[str]:
    """Suggest --limit-rate: a deploy rarely interrupts an upload of milliseconds, but real uploads take seconds."""
    settings = run.settings
    if len(settings.body or b"") >= _LARGE_UPLOAD_BYTES and not settings.body_seconds and not run.ledger.lost:
        yield "uploads ran at full speed: to see whether slow ones are cut off, add --limit-rate, such as 100k"


def _latency_line(ledger: Ledger) -> str:
    measured = {entry.phase.name for entry in ledger.entries}
    p99 = {phase.name: ledger.percentile(99, phase.name) for phase in ledger.phases if phase.name in measured}
    times = {name: "no response" if value is None else format_duration(value) for name, value in p99.items()}
    return f"p99 latency: {', '.join(f'{time} {_PHASES.get(name, name)}' for name, time in times.items())}"
