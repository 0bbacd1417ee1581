"""What the shutdown check adds to a verdict: a problem if the budget judges its fault, otherwise a warning. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.audits.shutdown import Exemption, ShutdownAudit, ShutdownFault
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.checks.shutdown.same_stop import (
    ShutdownProblem,
    despite_graceful_stop,
    fails_at_stops,
    losses_at_stops,
    make_room_for_pause,
    rehearsed_failures,
    with_the_checks_fault,
    without_other_pauses,
)
from pytest_swarm.runtime.messages import Detail, Dialect
from pytest_swarm.verdict.claims import Claim, Draft, Harm
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, is_limited, unmeasured_beside_harm
from pytest_swarm.verdict.wording import Versions

_RELEASE_IS_THE_FIX = (
    "This release is the fix: the new version shuts down correctly, so these losses are the old version's last. Allow "
    "them for this release."
)


class ShutdownExplainer(Explainer):
    topic = Topic.TASKS

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        for audit in _audits(run) if is_limited(run, ABANDONED_KEY) else ():
            if audit.fault is not None:
                yield _of_fault(run, audit, audit.fault)
            elif audit.remedy and not _is_only_note(run):
                proof = Source.STOPS("seen", "")  # the title has the reason
                yield ShutdownProblem.NOT_TESTED(
                    audit.service, proof, steps={Step.ROLLOUT}, keys={ABANDONED_KEY}, audit=audit
                )

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        for audit in _audits(run):
            if audit.fault is not None:
                yield from with_the_checks_fault(harms, audit, audit.fault)
                yield from without_other_pauses(harms, audit, audit.fault)
            for harm in losses_at_stops(harms, audit.service):
                if audit.fault_of_old:
                    proof = Source.STOPS("seen", f"only in the old version, {audit.fault_of_old.title}")
                    yield harm.claim.proven_by(proof.with_fix(_RELEASE_IS_THE_FIX)).about(harm)
                elif audit.stops and audit.fault is None:
                    stop = audit.stops[-1]
                    seen = f"the new version finished {audit.request} at its stop: {stop}"
                    yield from despite_graceful_stop(
                        run, harm, seen, stop.waited_seconds if audit.is_own_request else 0.0
                    )

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for audit in _audits(run):
            if audit.fault is not None:
                make_room_for_pause(drafts, audit, audit.fault)

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        """A worker's stop is a cell of the sweeps. A worker may listen too, as for its metrics."""
        for audit in _audits(run):
            is_unreached = audit.not_tested == Exemption.UNUSED and not was_stopped_as_worker(run, audit)
            if is_unreached or audit.not_tested not in ("", *Exemption):
                yield Step.ROLLOUT, Support.INCOMPLETE

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        for number, audit in enumerate(_audits(run)):
            name = _name_in_stack(run, audit.service)
            # The budget's own problem or note has the reason.
            is_stated = number == 0 and any(each.key == ABANDONED_KEY and each.seen is None for each in run.broken)
            if not audit.not_tested:
                yield from _of_tested(run, audit, dialect)
            elif is_stated or was_stopped_as_worker(run, audit) or audit.not_tested == Exemption.REHEARSED:
                continue
            elif audit.remedy:
                yield Section.NOTE(f"{audit.headline}. {audit.remedy}")
            else:
                yield Section.NOTE.routine(audit.headline, untested=f"{name}'s shutdown")


def _is_only_note(run: Measured) -> bool:
    return any(verdict.key == ABANDONED_KEY for verdict in unmeasured_beside_harm(run))


def was_stopped_as_worker(run: Measured, audit: ShutdownAudit) -> bool:
    """Whether the sweeps have stopped this service during a job."""
    jobs = run.audits.sweeps.jobs if run.audits.sweeps else None
    return jobs is not None and any(stop.service == _name_in_stack(run, audit.service) for stop in jobs.stops)


def _of_tested(run: Measured, audit: ShutdownAudit, dialect: Dialect) -> Iterator[Remark]:
    prefix = f"{audit.service}: " if len(_audits(run)) > 1 else ""
    yield from (Section.WARNING(prefix + caveat) for caveat in audit.caveats())
    if audit.fault is None and fails_at_stops(run, audit.service):
        yield Section.NOTE(f"{prefix}the shutdown check did not repeat the failures at a stop with {audit.request}")
    elif audit.fault is None:
        headline = structs.replace(audit, service=_name_in_stack(run, audit.service)).headline
        yield Section.FACT.routine(audit.headline, brief=headline.removesuffix(f": {audit.stops[-1]}"))
    elif not is_limited(run, ABANDONED_KEY):
        rehearsed_too = rehearsed_failures(run.audits, audit)[:1]
        details = "; ".join([f"{audit.abandoned} abandoned", str(audit.stops[0]), *rehearsed_too])
        origin = f"; already in {Versions.of(run).old_name}" if _why_preexisting(run, audit) else ""
        yield Section.WARNING(f"{audit.headline} ({details}){origin}")
        yield from map(Section.WARNING.routine, _advice(audit.fault))  # pytest's own warning includes the advice
    rehearsed = run.audits.rehearsal.of_service(audit.service) if run.audits.rehearsal else None
    for limit in audit.limits(dialect, are_streams_tested=rehearsed is not None and rehearsed.has_tested_stop):
        if isinstance(limit, Detail):
            yield Section.NOTE.routine(prefix + limit)
        else:
            yield Section.NOTE(prefix + limit)


def _advice(fault: ShutdownFault) -> Iterator[str]:
    settings = [line for line in fault.config.splitlines() if not line.startswith("#")]
    if fault.fix:
        yield f"to fix the shutdown: {fault.fix} {' and '.join(settings)}"
    if fixes.exceeds_stop_first_limit(fixes.preferred(fault.fixes)):
        yield fixes.STOP_FIRST_LIMIT
    yield fault.cost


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


def _of_fault(run: Measured, audit: ShutdownAudit, fault: ShutdownFault) -> Harm:
    proof = Source.STOPS("seen", fault.seen).with_fix(fault.fix, fault.fixes)
    claim = ShutdownProblem.FAULT.claim((audit.service, fault.code), proof, audit=audit)
    harm = Harm(dataclasses.replace(claim, code=fault.code), steps={Step.ROLLOUT}, keys={ABANDONED_KEY})
    harm.preexisting = _why_preexisting(run, audit)
    for label, text in audit.evidence():
        harm.add(label, text)
    harm.add("fails", *rehearsed_failures(run.audits, audit))
    return harm
