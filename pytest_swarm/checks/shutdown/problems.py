"""What the shutdown check adds to a verdict: a problem under the budget key `abandoned`, otherwise a warning. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.audits.shutdown import SUSPENDED_AT_DEPENDENCY, ShutdownAudit
from pytest_swarm.analysis.budget import ABANDONED_KEY
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.checks.shutdown.same_stop import FIXED_BY_A_SHUTDOWN, with_one_explanation
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.drafts import Draft, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Routine, Topic
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.problems import OVER_BUDGET
from pytest_swarm.verdict.wording import Versions, capitalized

_RELEASE_IS_THE_FIX = (
    "This release is the fix: the new version shuts down correctly, so these losses are the old version's last. Allow "
    "them for this release."
)


class ShutdownExplainer(Explainer):
    topic = Topic.TASKS

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        credit_new_version(run, drafts)
        return [*drafts, *shutdown_drafts(run)]

    def complete(self, run: ExplainedRun, drafts: list[Draft], dialect: Dialect) -> list[Draft]:
        for audit in _audits(run):
            drafts = with_one_explanation(drafts, audit)
        return drafts

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        for audit in _audits(run):
            yield from _named(run, audit, audit.caveats())
            if audit.fault is not None and not _is_limited(run):
                details = f"{audit.abandoned} abandoned; {audit.stops[0]}"
                origin = f"; already in {Versions.of(run).old_name}" if _why_preexisting(run, audit) else ""
                yield f"{audit.headline} ({details}){origin}; the budget abandoned=0 fails on this"
                yield from _advice(audit)

    def facts(self, run: ExplainedRun) -> Iterator[str]:
        for audit in _audits(run):
            if not audit.not_tested and audit.fault is None:
                yield audit.headline

    def notes(self, run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
        jobs = run.audits.sweeps.jobs if run.audits.sweeps else None
        stopped = {stop.service for stop in jobs.stops} if jobs else set()
        for number, audit in enumerate(_audits(run)):
            fails_budget = number == 0 and _is_limited(run)
            if audit.not_tested and not fails_budget and _name_in_stack(run, audit.service) not in stopped:
                yield f"{audit.headline}. {audit.remedy}" if audit.remedy else audit.headline
            yield from _named(run, audit, audit.limits(dialect))

    def routine(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Routine]:
        for audit in _audits(run):
            name = _name_in_stack(run, audit.service)
            if audit.not_tested:
                # With a remedy, the note is longer than this headline, and is still shown.
                yield Routine(audit.headline, (f"{name}'s shutdown",))
            elif audit.fault is not None:
                yield from map(Routine, _advice(audit))  # pytest's own warning includes the advice
            else:
                headline = structs.replace(audit, service=name).headline
                yield Routine(audit.headline, short=headline.removesuffix(f": {audit.stops[-1]}"))
                for limit in _named(run, audit, [audit.limit_of_every_pass(dialect), SUSPENDED_AT_DEPENDENCY]):
                    yield Routine(limit, ("long or background work at a stop",))


def _advice(audit: ShutdownAudit) -> Iterator[str]:
    if audit.fault is not None:
        settings = [line for line in audit.fault.config.splitlines() if not line.startswith("#")]
        yield f"to fix the shutdown: {audit.fault.fix} {' and '.join(settings)}"
        if fixes.exceeds_stop_first_limit(fixes.preferred(audit.fault.fixes)):
            yield fixes.STOP_FIRST_LIMIT
        yield audit.fault.cost


def _why_preexisting(run: Measured, audit: ShutdownAudit) -> str:
    """Return the evidence that a release's old version has the audit's fault too, or "" if there is none."""
    release = run.audits.release
    if release is None or audit.fault is None or audit.fault.changed:
        return ""
    if audit.fault.is_in_old:
        return "a stop of the old version abandoned requests for the same reason"
    is_released = any(audit.service.endswith(service.name) for service in release.services)
    if release.is_restart or not is_released:
        return "the release has no new version of this service"
    return ""


def _name_in_stack(run: Measured, service: str) -> str:
    names = [released.name for released in run.audits.release.services] if run.audits.release else []
    return max((name for name in names if service.endswith(f"_{name}")), key=len, default=service)


def _audits(run: Measured) -> list[ShutdownAudit]:
    audits = run.audits.shutdown.of_each_service() if run.audits.shutdown else []
    if run.audits.release and run.audits.release.names:  # a generated tag means nothing to the reader
        return [structs.replace(audit, image="") for audit in audits]
    return audits


def _named(run: Measured, audit: ShutdownAudit, texts: Sequence[str]) -> Sequence[str]:
    return [f"{audit.service}: {text}" for text in texts] if len(_audits(run)) > 1 else texts


def shutdown_drafts(run: Measured) -> Iterator[Draft]:
    for audit in _audits(run) if _is_limited(run) else ():
        title = capitalized(audit.headline)
        if audit.fault is not None:
            draft = Draft(Rank.LOSSES, audit.fault.code, title, audit.fault.fix, audit.fault.fixes)
            draft.preexisting = _why_preexisting(run, audit)
        elif audit.remedy:
            draft = Draft(Rank.LIMIT, OVER_BUDGET, title, audit.remedy)
        else:
            continue
        for label, text in audit.evidence():
            draft.add(label, text)
        draft.keys = {ABANDONED_KEY}
        draft.steps = {Step.ROLLOUT}
        yield draft


def credit_new_version(run: Measured, drafts: Sequence[Draft]) -> None:
    """Replace the fix for requests that the old version lost as it stopped, if the new one does not need it."""
    for audit, draft in itertools.product(_audits(run), drafts):
        if audit.fault_of_old and draft.code in FIXED_BY_A_SHUTDOWN and draft.service in ("", audit.service):
            draft.add("seen", f"only in the old version, {audit.fault_of_old.title}")
            draft.fix = _RELEASE_IS_THE_FIX
            draft.fixes = ()


def _is_limited(run: Measured) -> bool:
    return any(verdict.key == ABANDONED_KEY for verdict in run.verdicts)
