"""Joins the claims and fixes of a faulty stop that the load or the rehearsal has found too. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TypeVar

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalOutcome
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault
from pytest_swarm.analysis.causes.advice import FOR_OPEN_CONNECTIONS, Cause
from pytest_swarm.analysis.causes.fixes import (
    GRACE_PERIOD,
    STOP_FIRST_LIMIT,
    Advice,
    Fix,
    exceeds_stop_first_limit,
    preferred,
)
from pytest_swarm.analysis.causes.keep_alive_race import retry_advice, was_cut_on_reuse
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.verdict.cause_claims import claim_of_cause
from pytest_swarm.verdict.claims import Claim, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.outcome import Measured

_Harm = TypeVar("_Harm", bound=Harm)
_ENTRYPOINT = "entrypoint"
_ALREADY_GRACEFUL = (
    "If this release fixes the stop, allow these losses for this release. Otherwise, find out how the lost requests "
    "differ from those that the new version finished."
)


class ShutdownProblem(ProblemKind):
    FAULT = Rank.LOSSES, "{audit.headline}"
    NOT_TESTED = Rank.LIMIT, "{audit.headline}", "{audit.remedy}", "over-budget"


def losses_at_stops(harms: Sequence[Harm], full_name: str) -> list[Harm]:
    """Return the load's losses that a graceful shutdown of this service would have prevented."""
    return [harm for harm in harms if harm.service in ("", full_name) and Trait.CUT_BY_A_STOP in harm.traits]


def with_the_checks_fault(harms: Sequence[Harm], audit: ShutdownAudit, fault: ShutdownFault) -> Iterator[Claim]:
    """The load's diagnosis is inferred from the exit, whereas the check has watched the processes."""
    checked = _of_fault(harms, audit, fault)
    for harm in losses_at_stops(harms, audit.service):
        advice = _with_grace(fault.fix, fault.fixes, harm)
        if checked:
            proof = Source.STOPS("seen", fault.seen).with_fix(*advice)
            yield checked[0].claim.proven_by(proof).about(checked[0], harm)
        elif fault.is_certain:
            proof = Source.STOPS("seen", f"the shutdown check found that {fault.title}").with_fix(*advice)
            yield harm.claim.proven_by(proof).about(harm)


def without_other_pauses(harms: Sequence[Harm], audit: ShutdownAudit, fault: ShutdownFault) -> Iterator[Claim]:
    """A service has only one entrypoint and one grace period, so the check's fix leaves room for one fix of a proxy."""
    for _, stale in _competing(harms, audit, fault):
        if proof := stale.claim.proof:
            yield stale.claim.proven_by(proof.with_fix(proof.fix, preferred(proof.settings))).about(stale)


def make_room_for_pause(drafts: Sequence[Draft], audit: ShutdownAudit, fault: ShutdownFault) -> None:
    """Say how the check's fix combines with the proxy's pause, if the verdict advises both."""
    for checked, stale in _competing(drafts, audit, fault):
        if not _sets(stale.settings, GRACE_PERIOD):
            continue
        if fault.in_code:  # the check's settings are then only a pause
            checked.amend_fix(f"{fault.in_code} The pause for the proxy also lets short requests end first.", ())
        elif _sets(checked.settings, _ENTRYPOINT):
            checked.amend_fix(f"Combine this entrypoint with the pause for the proxy. {checked.fix}", checked.settings)
        else:
            is_long = exceeds_stop_first_limit([*stale.settings, *preferred(checked.settings)])
            limit = f" ({STOP_FIRST_LIMIT})" if is_long else ""
            text = f"Add the pause for the proxy to this grace period{limit}. {checked.fix}"
            checked.amend_fix(text, checked.settings)


def _competing(harms: Sequence[_Harm], audit: ShutdownAudit, fault: ShutdownFault) -> list[tuple[_Harm, _Harm]]:
    """Pair the check's fault with the losses of the service's proxy, if their fixes may need the same settings."""
    proxied = [harm for harm in harms if harm.service == audit.service and harm.kind is Cause.PROXY]
    pairs = zip(_of_fault(harms, audit, fault), proxied, strict=False)
    return list(pairs) if _sets(fault.fixes, _ENTRYPOINT, GRACE_PERIOD) else []


def _of_fault(harms: Sequence[_Harm], audit: ShutdownAudit, fault: ShutdownFault) -> list[_Harm]:
    return [harm for harm in harms if harm.claim.cause == (ShutdownProblem.FAULT, (audit.service, fault.code))]


def fails_at_stops(run: Measured, full_name: str) -> bool:
    """Whether the verdict advises a graceful shutdown for this service, although one check has found no fault."""
    rehearsed = run.audits.rehearsal.of_service(full_name) if run.audits.rehearsal else None
    if rehearsed and rehearsed.outcome is RehearsalOutcome.ABANDONS:
        return True
    checked = run.audits.shutdown.of_each_service() if run.audits.shutdown else []
    if any(audit.fault_of_old for audit in checked if audit.service == full_name):
        return False
    return any(found.cause is Cause.ERRORS_WHILE_STOPPING and found.full_name == full_name for found in run.inferred)


def despite_graceful_stop(run: Measured, harm: Harm, evidence: str, waited_seconds: float = 0.0) -> Iterator[Claim]:
    """Correct the advice for in-flight losses, after a check has stopped their service without losing a request.

    The server was seen to wait so long for a request that it had read.
    """
    if harm.kind not in (Cause.STOPPED_BUSY, Cause.DRAIN_INCOMPLETE) or fails_at_stops(run, harm.service):
        return
    records = [entry.record for entry in harm.losses if not entry.record.follows]
    proof = Source.STOPS("seen", evidence)
    if harm.kind is Cause.DRAIN_INCOMPLETE:
        yield harm.claim.proven_by(proof.with_fix(FOR_OPEN_CONNECTIONS, harm.settings)).about(harm)
    elif records and all(was_cut_on_reuse(record) and record.seconds < waited_seconds for record in records):
        advice = retry_advice(is_of_locust_file=records[0].reused is None)
        yield claim_of_cause(Cause.CLOSED_IDLE, proof.with_fix(*advice)).about(harm)
    else:
        advice = (harm.fix, list(harm.settings)) if harm.settings else (_ALREADY_GRACEFUL, [])
        yield harm.claim.proven_by(proof.with_fix(*advice)).about(harm)


def rehearsed_failures(audits: Audits, audit: ShutdownAudit) -> list[str]:
    """Return what the fault has caused in the rehearsal, which then reports nothing itself."""
    stop = audits.rehearsed_fault(audit.service)
    return [f"in the rehearsal, {failure}" for failure in stop.failures] if stop else []


def _sets(fixes: Sequence[Fix], *keys: str) -> bool:
    return any(fix.key in keys for fix in fixes)


def _with_grace(text: str, fixes: Sequence[Fix], of_load: Harm) -> Advice:
    """Keep the load's grace period if the check names none: a repaired server still needs the time."""
    grace = [fix for fix in of_load.settings if fix.key == GRACE_PERIOD]
    if _sets(fixes, GRACE_PERIOD) or not grace:
        return text, fixes
    lead = f"{text.rstrip('.:')}. Its requests also" if text else "Its requests"
    return f"{lead} need a longer grace period:", [*fixes, *grace]
