"""Turns everything that a run found into problems: one for each root cause, worst first. Pure."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec import UNSET

from pytest_swarm.analysis.audits.release.schema import SchemaChange, changes_named_in
from pytest_swarm.analysis.budget import unit_of
from pytest_swarm.analysis.causes.causes import Cause, LossCause
from pytest_swarm.analysis.causes.exceptions import error_ending
from pytest_swarm.analysis.causes.fixes import render
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.slow_requests import cause_of_slow_requests, cpu_shortage
from pytest_swarm.analysis.findings import Code, FindingKind, RunFinding, Severity
from pytest_swarm.analysis.metrics import (
    DNS_KEYS,
    HIDDEN_KEY,
    LOCK_KEY,
    OF_LOSSES,
    UNEXPECTED_KEY,
    is_latency_key,
    loss_key,
)
from pytest_swarm.runtime.messages import KEYWORDS, Dialect, Message
from pytest_swarm.verdict.acceptance import accepting_line, judging_keys, line_for
from pytest_swarm.verdict.cause_claims import known_errors
from pytest_swarm.verdict.claims import Claim, Draft, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.clients import cut_lines
from pytest_swarm.verdict.counts import BudgetCount, RunMetrics, total
from pytest_swarm.verdict.explainer import ExplainedRun
from pytest_swarm.verdict.judge import judge
from pytest_swarm.verdict.loss_problems import describe_losses
from pytest_swarm.verdict.model import Evidence, Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status, is_limited, unmeasured_beside_harm
from pytest_swarm.verdict.wording import Versions, capitalized, listed

_ORDER = {
    "fails": 0,
    "waits": 0,
    "lost": 1,
    "rows": 1,
    "version": 2,
    "origin": 2,
    "when": 2,
    "events": 2,
    "down": 3,
    "step": 4,
    "service": 5,
    "sql": 5,
    "log": 6,
    "details": 7,
    "at": 8,
    "test": 9,
    "requests": 9,
}
"""Other labels follow these. The requests before a failure stay with their test."""
_CLOSE_CLEANLY = "On the stop signal, close each WebSocket with code 1001 and end each stream, and then exit."


class LimitProblem(ProblemKind):
    OVER_BUDGET = Rank.LIMIT, "The run exceeds its budget for {broken}"


def problems_of(run: ExplainedRun, dialect: Dialect = KEYWORDS) -> list[Problem]:
    versions = Versions.of(run)
    return [_as_problem(draft, run, versions, dialect) for draft in _drafts(run, dialect)]


def failing_problems(run: ExplainedRun) -> dict[ProblemCause, Problem]:
    """Return the problems that the budget does not allow, worst first. Runs with the same causes have failed alike."""
    versions = Versions.of(run)
    drafts = [draft for draft in _drafts(run, KEYWORDS) if not _is_allowed(draft, run)]
    return {draft.claim.cause: _as_problem(draft, run, versions, KEYWORDS) for draft in drafts}


def titles_beyond_losses(run: ExplainedRun) -> list[str]:
    """Return a clause for each problem that the number of lost requests does not show."""
    if not (run.audits.present() or run.change.failure):
        return []
    titles = []
    for draft in _drafts(run, KEYWORDS):
        is_failed_change = run.change.failure and draft.rank in (Rank.RELEASE, Rank.STEP)
        if (draft.keys or is_failed_change) and draft.rank is not Rank.LIMIT:
            title = str(draft.claim.title)
            begins_with_method = title.partition(" ")[0].isupper() and not title.startswith("A ")
            titles.append(title if begins_with_method else title[:1].lower() + title[1:])
    return titles


def metrics_of(run: ExplainedRun) -> RunMetrics:
    """Return what the budget limits beyond the ledger: the audits' measurements, and the counts of the harms."""
    uncertain = run.audits.orchestration.covered() if run.audits.orchestration else ()
    counts = [BudgetCount(key, value, has_default=key not in uncertain) for key, value in run.audits.metrics().items()]
    for explainer in run.explainers:
        counts += explainer.counts(run)
        counts += [count for harm in explainer.harms(run) for count in harm.counts]
    return total(counts, run.budget.limits)


def judged(run: ExplainedRun) -> list[Draft]:
    """Collect the harms and the claims of all checks, and return the judge's result."""
    harms = [harm for explainer in run.explainers for harm in explainer.harms(run)]
    harms = [harm for harm in harms if not harm.needs_limit or any(is_limited(run, key) for key in harm.keys)]
    claims = [claim for explainer in run.explainers for claim in explainer.claims(run, harms)]
    return judge(harms, [*known_errors(harms), *claims], run.audits.schema_changes())


def causes_of(run: ExplainedRun) -> tuple[LossCause, ...]:
    """Return the problems of the diagnosed losses, the most frequent first. What fails anyway comes last."""
    inferred = {id(entry): index for index, finding in enumerate(run.inferred) for entry in finding.losses}
    causes = []
    for draft in sorted(
        judged(run) if inferred else (), key=lambda each: (each.rank is Rank.STEADY, -len(each.losses))
    ):
        for index, _ in Counter(inferred[id(entry)] for entry in draft.losses if id(entry) in inferred).most_common(1):
            causes.append(_as_judged(run.inferred[index], draft))
    return tuple(causes)


def _as_judged(finding: LossCause, draft: Draft) -> LossCause:
    """Return the diagnosis of most of a problem's losses, with the judge's result."""
    is_same = draft.code == finding.code and draft.kind is (finding.cause.skew or finding.cause)
    verdict = None if is_same else (draft.code, str(draft.claim.title))
    # A claim on single requests owes nothing to their diagnosis.
    if draft.claim.requests and isinstance(draft.kind, Cause):
        finding = LossCause(draft.kind, 0, (), full_name=finding.full_name)
    return dataclasses.replace(finding, proof=draft.claim.proof, verdict=verdict).with_losses(draft.losses)


def _drafts(run: ExplainedRun, dialect: Dialect) -> list[Draft]:
    # A run whose engine has crashed says nothing about its services, so there is nothing to judge.
    if any(finding.kind is Code.ENGINE_CRASHED for finding in run.findings):
        return list(_doubts(run))
    counted = list(_without_expected(judged(run), run))
    for draft in counted:
        describe_losses(draft, run)
    drafts = (*counted, *_doubts(run), *_limits(run, counted, dialect))
    for explainer in run.explainers:
        explainer.complete(run, drafts, dialect)
    return sorted(drafts, key=lambda draft: (draft.rank, -len(draft.losses) if draft.rank is Rank.LOSSES else 0))


def _without_expected(drafts: Sequence[Draft], run: Measured) -> Iterator[Draft]:
    """Leave out the losses that a fault excuses, unless the budget counts them, and what lay only behind those."""
    counts_all = {verdict.key for verdict in run.verdicts} & {"lost", *OF_LOSSES} != {UNEXPECTED_KEY}
    expected = frozenset() if counts_all else run.expected_losses
    of_outages = [draft for draft in drafts if draft.claim.source in (Source.VIOLATIONS, Source.OUTAGES)]
    explained = expected | {entry.record.request_id for draft in of_outages for entry in draft.losses}
    for draft in drafts:
        has_more = draft.keys or draft.has_failed_step or not (draft.losses or draft.hidden_by)
        draft.losses = [entry for entry in draft.losses if entry.record.request_id not in expected]
        if draft.losses or has_more or any(entry.record.request_id not in explained for entry in draft.hidden_by):
            yield draft


def _doubts(run: Measured) -> Iterator[Draft]:
    """A change that failed is a result, whatever else is in doubt."""
    if run.status not in (Status.INVALID, Status.UNPROVEN) or run.change.was_interrupted:
        return
    for finding in run.findings:
        if finding.severity in (Severity.INVALID, Severity.UNPROVEN):
            yield Draft(Claim(ProblemCause(finding.kind), Rank.DOUBT, finding.code, finding.message))


def _limits(run: Measured, drafts: Sequence[Draft], dialect: Dialect) -> Iterator[Draft]:
    """A limit of zero that a problem breaks says nothing new, and the problem of a lock states its own limit."""
    stated = {HIDDEN_KEY, *(key for draft in drafts for key in judging_keys(draft, run.budget))}
    if run.judged.lost:
        stated.update(("lost", UNEXPECTED_KEY, *(OF_LOSSES - run.budget.limits.keys())))
    notes = unmeasured_beside_harm(run)
    broken = [each for each in run.broken if each not in notes]
    broken = [each for each in broken if each.key not in stated or (each.allowed and each.key != LOCK_KEY)]
    if not broken:
        return
    keys = {verdict.key for verdict in broken}
    seen, proof = _cause_of_latency(run)
    cuts = list(cut_lines(run.judged)) if any(key.startswith(("websocket", "stream")) for key in keys) else []
    if cuts and any(verdict.key.endswith("_dropped") and verdict.seen for verdict in broken):
        proof = proof or Source.RESPONSES("seen", cuts[0])
        proof = proof.with_fix(f"{proof.fix} {_CLOSE_CLEANLY}".strip())
    claim = LimitProblem.OVER_BUDGET.claim(frozenset(keys), proof, broken=listed(each.key for each in broken))
    draft = Draft(claim)
    # Other problems name the step of the failures that they count.
    if keys - stated - OF_LOSSES:
        draft.steps = {Step.ROLLOUT}
    draft.add("limit", *map(str, broken))
    draft.accepted_by = line_for([verdict for verdict in broken if verdict.key not in run.budget.limits], run, dialect)
    draft.add("seen", *cuts)
    if "changed" in keys:
        draft.add("seen", *run.ledger.change_lines())
    if run.audits.orchestration and not keys.isdisjoint(DNS_KEYS):
        draft.add("seen", *(example for watch in run.audits.orchestration.dns for example in watch.examples))
    if any(unit_of(key) == "seconds" for key in keys):
        stalls = (finding for finding in run.findings if finding.kind is Code.STALLED_DURING_MIGRATION)
        draft.add("seen", *(stall.message.render(dialect) for stall in stalls))
    draft.evidence += seen
    yield draft


def slow_machine(run: Measured) -> list[RunFinding]:
    """Return why the run is invalid, if it exceeds only latency limits, and the verdict blames the machine for that."""
    limits = [verdict for verdict in run.broken if is_latency_key(verdict.key) and verdict.seen]
    has_stall = any(finding.kind is Code.STALLED_DURING_MIGRATION for finding in run.findings)
    if run.service is None or run.status is not Status.OVER_BUDGET or limits != list(run.broken) or has_stall:
        return []
    limit = min(verdict.allowed for verdict in limits)
    cause = cause_of_slow_requests(run.ledger, run.operations, limit)
    if (cause and cause.is_observed) or not cpu_shortage(run.ledger, run.service.cpu_samples, limit):
        return []
    return [Code.SLOW_MACHINE(limits=listed(verdict.key for verdict in limits))]


def _cause_of_latency(run: Measured) -> tuple[list[Evidence], Proof | None]:
    limits = [verdict.allowed for verdict in run.broken if is_latency_key(verdict.key)]
    is_explained = any(finding.kind is Code.STALLED_DURING_MIGRATION for finding in run.findings)
    if run.service is None or not limits:
        return [], None
    cause = None if is_explained else cause_of_slow_requests(run.ledger, run.operations, min(limits))
    shortage = cpu_shortage(run.ledger, run.service.cpu_samples, min(limits))
    seen = []
    if shortage and cause and not cause.is_observed:
        seen = [Evidence("seen", cause.text)]
        cause = None
    if not (causes := [found for found in (cause, shortage) if found]):
        return [], None
    proof = Source.RESPONSES("cause", causes[0].text).with_fix(" ".join(found.fix for found in causes))
    return [*seen, *(Evidence("cause", found.text) for found in causes)], proof


def _as_problem(draft: Draft, run: Measured, versions: Versions, dialect: Dialect) -> Problem:
    claim = draft.claim
    evidence = [Evidence(found.label, versions.shorten(found.text)) for found in draft.evidence]
    quoted = [found.text for found in draft.evidence if found.label == "log"]
    for logged in _distinct(draft.logged, run.audits.schema_changes()):
        # The diagnosis may already quote it, as the caller's account of the failure.
        if not any(text.endswith(logged.line) for text in quoted):
            evidence.append(Evidence("log", str(logged)))
    already_in = ""
    # Only a release has an old version to compare with.
    if draft.preexisting and run.audits.release:
        already_in = versions.old_name
        evidence.append(Evidence("origin", draft.preexisting))
    title = claim.title.render(dialect)
    starts_with_name = isinstance(draft.kind, FindingKind) and draft.kind.value[1].startswith("{")
    fix = Message.join(" ", filter(None, [claim.proof and claim.proof.fix, *draft.when_to_accept]))
    settings = (*draft.settings, *draft.acceptance)
    return Problem(
        code=draft.code,
        title=title if starts_with_name else capitalized(title),
        lost=len(draft.losses),
        evidence=tuple(sorted(dict.fromkeys(evidence), key=lambda found: _ORDER.get(found.label, len(_ORDER)))),
        fix=fix.render(dialect),
        accept=draft.accept_lines,
        accepted_by="" if draft.accept_lines else draft.accepted_by or accepting_line(draft, run, dialect),
        config=render(settings),
        fixes=settings,
        affects=tuple(step for step in Step if step in draft.steps),
        is_allowed=_is_allowed(draft, run),
        already_in=already_in,
        origin=draft.origin or UNSET,
    )


def _distinct(logged: Sequence[LoggedLine], changes: Sequence[SchemaChange]) -> Iterator[LoggedLine]:
    """The application, its driver and the database all log one error. The application's line comes first."""
    seen: set[object] = set()
    for message in sorted(logged, key=lambda message: not (message.age and message.origin)):
        traces = {error_ending(message.line), *changes_named_in(changes, message.line)}
        if not traces & seen:
            yield message
        seen |= traces


def _is_allowed(draft: Draft, run: Measured) -> bool:
    has_budget = bool(run.budget.limits or run.budget.defaults)
    if run.status is Status.PASSED:
        return has_budget
    broken = {verdict.key for verdict in run.broken}
    are_named = {loss_key(entry.record) for entry in draft.losses} <= run.budget.limits.keys() - broken
    accepts_losses = run.status is Status.OVER_BUDGET and (are_named or not run.budget.limits_losses)
    is_judged = has_budget and (accepts_losses if draft.losses else bool(draft.keys)) and not draft.has_failed_step
    return is_judged and broken.isdisjoint(judging_keys(draft, run.budget))
