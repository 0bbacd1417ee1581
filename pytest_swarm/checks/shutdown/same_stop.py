"""Merges the explanations and fixes of a faulty stop that the load or the rehearsal has found too. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalOutcome
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import (
    GRACE_PERIOD,
    STOP_FIRST_LIMIT,
    Advice,
    Fix,
    exceeds_stop_first_limit,
    preferred,
)
from pytest_swarm.analysis.causes.keep_alive_race import retry_advice, was_cut_on_reuse
from pytest_swarm.verdict.cause_drafts import draft_of_cause
from pytest_swarm.verdict.drafts import Draft, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.outcome import Measured

_ENTRYPOINT = "entrypoint"
FIXED_BY_A_SHUTDOWN = (Cause.STOPPED_BUSY.code, Cause.ERRORS_WHILE_STOPPING.code)
_ALREADY_GRACEFUL = (
    "If this release fixes the stop, allow these losses for this release. Otherwise, find out how the lost requests "
    "differ from those that the new version finished: its own shutdown timeout may be too short for them."
)


class ShutdownProblem(ProblemKind):
    FAULT = Rank.LOSSES, "{audit.headline}", "{audit.fault.fix}"
    NOT_TESTED = Rank.LIMIT, "{audit.headline}", "{audit.remedy}", "over-budget"


def with_one_explanation(drafts: list[Draft], audit: ShutdownAudit) -> list[Draft]:
    """Replace the load's diagnosis, inferred from the exit, with the check's, which has watched the processes."""
    fault = audit.fault
    if fault is None:
        return drafts
    own = [draft for draft in drafts if draft.service == audit.service]
    at_stop = [draft for draft in own if draft.code in FIXED_BY_A_SHUTDOWN]
    cause = ProblemCause(ShutdownProblem.FAULT, (audit.service, fault.code))
    checked = next((draft for draft in drafts if draft.cause == cause), None)
    if checked is None:
        for draft in at_stop if fault.is_certain else ():
            draft.add("seen", f"the shutdown check found that {fault.title}")
            draft.fix, draft.fixes = _with_grace(fault.fix, fault.fixes, draft)
        return drafts
    for draft in at_stop:
        checked.absorb(draft)
        checked.fix, checked.fixes = _with_grace(str(checked.fix), checked.fixes, draft)
    for draft in own:
        if draft.code == Cause.PROXY.code and _sets(fault.fixes, _ENTRYPOINT, GRACE_PERIOD):
            _keep_one_pause(draft, checked, fault.in_code)
    return [draft for draft in drafts if draft not in at_stop]


def fails_at_stops(run: Measured, full_name: str) -> bool:
    """Whether the verdict advises a graceful shutdown for this service, although one check has found no fault."""
    rehearsed = run.audits.rehearsal.of_service(full_name) if run.audits.rehearsal else None
    if rehearsed and rehearsed.outcome is RehearsalOutcome.ABANDONS:
        return True
    checked = run.audits.shutdown.of_each_service() if run.audits.shutdown else []
    if any(audit.fault_of_old for audit in checked if audit.service == full_name):
        return False
    return any(found.cause is Cause.ERRORS_WHILE_STOPPING and found.full_name == full_name for found in run.causes)


def is_cut_at_stop(run: Measured, draft: Draft, full_name: str) -> bool:
    """Whether the draft has the in-flight requests that this service lost, and no check has repeated that."""
    is_own = draft.code == Cause.STOPPED_BUSY.code and draft.service == full_name
    return is_own and not fails_at_stops(run, full_name)


def despite_graceful_stop(draft: Draft, evidence: str, waited_seconds: float = 0.0) -> None:
    """Correct the advice for losses at a service's stops, after a check has stopped it without losing a request.

    The server was seen to wait so long for a request that it had read.
    """
    records = [entry.record for entry in draft.losses if not entry.record.follows]
    draft.add("seen", evidence)
    if records and all(was_cut_on_reuse(record) and record.seconds < waited_seconds for record in records):
        draft.restate(draft_of_cause(Cause.CLOSED_IDLE))
        draft.code = Cause.CLOSED_IDLE.code
        draft.fix, draft.fixes = retry_advice(is_of_locust_file=records[0].reused is None)
    elif not draft.fixes:
        draft.fix = _ALREADY_GRACEFUL


def rehearsed_failures(audits: Audits, audit: ShutdownAudit) -> list[str]:
    """Return what the fault has caused in the rehearsal, which then reports nothing itself."""
    stop = audits.rehearsed_fault(audit.service)
    return [f"in the rehearsal, {failure}" for failure in stop.failures] if stop else []


def _sets(fixes: Sequence[Fix], *keys: str) -> bool:
    return any(fix.key in keys for fix in fixes)


def _with_grace(text: str, fixes: Sequence[Fix], of_load: Draft) -> Advice:
    """Keep the load's grace period if the check names none: a repaired server still needs the time."""
    grace = [fix for fix in of_load.fixes if fix.key == GRACE_PERIOD]
    if _sets(fixes, GRACE_PERIOD) or not grace:
        return text, fixes
    return f"{text.rstrip('.:')}. Its requests also need a longer grace period:", [*fixes, *grace]


def _keep_one_pause(stale: Draft, checked: Draft, repair: str) -> None:
    """Reconcile the check's fix with the proxy's pause: a service has only one entrypoint and one grace period."""
    stale.fixes = preferred(stale.fixes)
    if not _sets(stale.fixes, GRACE_PERIOD):
        return
    if repair:  # the check's settings are then only a pause
        checked.fix = f"{repair} The pause for the proxy also lets short requests end first."
        checked.fixes = ()
    elif _sets(checked.fixes, _ENTRYPOINT):
        checked.fix = f"Combine this entrypoint with the pause for the proxy. {checked.fix}"
    else:
        is_long = exceeds_stop_first_limit([*stale.fixes, *preferred(checked.fixes)])
        limit = f" ({STOP_FIRST_LIMIT})" if is_long else ""
        checked.fix = f"Add the pause for the proxy to this grace period{limit}. {checked.fix}"
