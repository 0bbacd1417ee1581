"""States the expected losses and the recovery, and describes what has not outlasted the faults. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.faults import ApplicationRecovery, Cure, LossReason, NodeOutage, RecoveryAudit
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.metrics import UNRECOVERED_KEY, VIOLATIONS_KEY
from pytest_swarm.checks.faults.lasting_failures import TAIL_SECONDS
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.stack_problems import StackProblem
from pytest_swarm.verdict.wording import listed

_REASONS = {
    LossReason.ENTRY_NODE: "sent to a faulted node",
    LossReason.TASK_NODE: "for a task on a faulted node",
    LossReason.CRASH: "for a task that crashed",
    LossReason.NO_REPLICAS: "during an accepted downtime",
}
_DISCREPANCIES_SHOWN = 5
_ONLY_A_WARNING = "This cost no request. Without --swarm-search-fail-on=any, a search only warns of it."


class FaultProblem(ProblemKind):
    NOT_RECOVERED = (
        Rank.STEP,
        "The swarm did not recover from its faults: the check of its {subject} failed",
        "This is a fault of the orchestrator: please report it with this run's summary.json. A forced update of the "
        "service may repair it.",
    )
    SLOT_EMPTY = (
        Rank.RELEASE,
        "A task of {subject} is not replaced, because its restart_policy has {setting}",
        "Let the swarm replace every task that ends, with the condition `any` and without max_attempts.",
    )
    NO_RECONNECTION = (
        Rank.RELEASE,
        "Requests to {subject} fail after {event}, until {subject} is restarted too",
        "Let {subject} open a new connection when one fails, as a pool that checks its connections does.",
        "restart-needed",
    )
    SESSIONS_LOST = (
        Rank.RELEASE,
        "Users who began before {subject} restarted keep failing, and new users do not",
        "{subject} lost what it held for them, such as their sessions. Let it write each change to a volume, as "
        "Redis does with `--appendonly yes`, or let the clients sign in again.",
    )
    STILL_FAILING = Rank.RELEASE, "Requests that worked before the faults still fail after the swarm has recovered"
    REPLICAS_TOGETHER = (
        Rank.RELEASE,
        "All replicas of {subject} stop with the node {outage.node}, because {outage.confined_by} keeps them there",
        "Let the replicas run on several nodes: loosen the constraint, and keep shared data outside a node's volume. "
        "If several of your own nodes match the constraint, give the test more of them.",
    )
    DRAINED = (
        Rank.LOSSES,
        "The service {subject} had no task after the test drained {outage.node}",
        "A drain stops a task before its replacement runs, whatever the update order. Run a replica on another node.",
        "drained-out",
    )
    CANNOT_MOVE = (
        Rank.LOSSES,
        "The service {subject} is down while {outage.node} is drained, because {outage.confined_by} keeps it there",
        "Such a service needs a standby, or a home outside the swarm. Until then, accept this finding.",
    )


_OF_THE_APPLICATION = (FaultProblem.NO_RECONNECTION, FaultProblem.SESSIONS_LOST, FaultProblem.STILL_FAILING)


class FaultsExplainer(Explainer):
    topic = Topic.CHANGE

    def applies_to(self, run: Measured) -> bool:
        return run.audits.expected_losses is not None or run.audits.recovery is not None

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        recovery = run.audits.recovery
        if recovery is None or not any(verdict.key == UNRECOVERED_KEY for verdict in run.broken):
            return
        if recovery.application and recovery.has_failing_application:
            yield _of_application(recovery.application)
        else:
            yield from _of_discrepancies(recovery, run)

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
        for outage in run.audits.expected_losses.outages if run.audits.expected_losses else ():
            yield _claim_of(outage, run, harms)
        for own in harms:
            if own.kind in _OF_THE_APPLICATION:
                yield _lasting_losses(own, run, harms)

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        """Name the preceding fault, and the setting with which this history of a search would only warn."""
        for draft in drafts:
            _add_preceding_fault(draft, run)
        is_strict_search = run.budget.defaults.get(VIOLATIONS_KEY) == 0
        if is_strict_search and drafts and all(_is_harmless(draft, run) for draft in drafts):
            drafts[0].when_to_accept.append(_ONLY_A_WARNING)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        losses = run.audits.expected_losses
        if losses is not None and losses.expected:
            counts = ", ".join(f"{count} {_REASONS[reason]}" for reason, count in losses.expected.items())
            yield Section.FACT(f"expected losses: {counts}; {losses.unexpected} unexpected")
        if recovery := run.audits.recovery:
            yield Section.WARNING(recovery.headline) if recovery.discrepancies else Section.FACT(recovery.headline)
            yield from (Section.WARNING(f"after the faults, {each.message}") for each in recovery.tolerated)
            for gap in recovery.not_checked:
                yield Section.NOTE.routine(f"the recovery check left out {gap}", untested="parts of the recovery")


def _add_preceding_fault(draft: Draft, run: Measured) -> None:
    if not draft.losses or Trait.INJECTED in draft.traits or isinstance(draft.kind, FaultProblem):
        return
    first = min(entry.record.scheduled for entry in draft.losses)
    ended = [fault for fault in run.operations if fault.finished < first and fault.may_affect(first, first)]
    if last := max(ended, key=lambda fault: fault.finished, default=None):
        draft.add("fault", f'"{last.label}" had ended {first - last.finished:.0f} s before the first of these losses')


def _claim_of(outage: NodeOutage, run: Measured, harms: Sequence[Harm]) -> Claim:
    """An outage explains the requests that were lost in it, and the exits of the services that needed it."""
    if not outage.confined_by:
        kind = FaultProblem.DRAINED
    else:
        kind = FaultProblem.REPLICAS_TOGETHER if outage.replicas > 1 else FaultProblem.CANNOT_MOVE
    down = f"{outage.service}, for up to {outage.until - outage.since:.0f} s after {outage.disturbance}"
    records = (entry.record for entry in run.judged.losses)
    during = {each.request_id for each in records if each.scheduled <= outage.until and outage.since <= each.finished}
    failures = run.audits.services.failures if run.audits.services else ()
    callers = {(each.service, listed(each.while_down)) for each in failures if outage.service in each.while_down}
    exits = [
        harm for harm in harms if harm.kind is StackProblem.DEPENDENCY_DOWN and harm.claim.cause.subject in callers
    ]
    return kind.claim(outage.service, Source.OUTAGES("down", down), outage=outage).about(*exits, requests=during)


def _of_application(application: ApplicationRecovery) -> Harm:
    keys = [UNRECOVERED_KEY]
    dependencies = listed(application.dependencies)
    without_effect = [f"a restart of {name}" for name in application.restarted]
    seen = Source.OUTAGES("seen", f"after the recovery, {application.failure}")
    if application.cure is Cure.RESTART:
        verb = "have" if application.dependencies[1:] else "has"
        event = f"{dependencies} {verb} restarted" if dependencies else "the faults"
        proof = Source.OUTAGES("proof", f"none failed after {without_effect.pop()}")
        own = FaultProblem.NO_RECONNECTION(application.restarted[-1], proof, keys=keys, event=event)
    elif application.cure is Cure.NEW_USERS:
        own = FaultProblem.SESSIONS_LOST(" or ".join(application.dependencies), seen, keys=keys)
    else:
        own = FaultProblem.STILL_FAILING(proof=seen, keys=keys)
    own.add(seen.label, seen.text)
    if application.cure is not Cure.NEW_USERS:
        own.add("tried", f"without effect: {listed(['waiting', 'new users', *without_effect])}")
    return own


def _lasting_losses(own: Harm, run: Measured, harms: Sequence[Harm]) -> Consequence:
    """Claim the losses of the faults, and those that went on until the end, if an experiment has cured that."""
    since = max(entry.record.scheduled for entry in run.ledger.entries) - TAIL_SECONDS
    is_cured = own.kind is not FaultProblem.STILL_FAILING
    lasting = [harm for harm in harms if is_cured and any(each.record.scheduled > since for each in harm.losses)]
    of_faults = [harm for harm in harms if Trait.INJECTED in harm.traits]
    hidden = [harm for harm in of_faults if not harm.losses]
    requests = {entry.record.request_id for harm in of_faults for entry in harm.losses}
    return Consequence(own, Source.OUTAGES, [*lasting, *hidden], requests.difference(*run.losses_of_policies.values()))


def _of_discrepancies(recovery: RecoveryAudit, run: Measured) -> Iterator[Harm]:
    others = [discrepancy for discrepancy in recovery.discrepancies if not discrepancy.restart_policy]
    harms = []
    for empty in filter(lambda discrepancy: discrepancy.restart_policy, recovery.discrepancies):
        is_of_file = run.service and run.service.stack_files
        settings = [Fix("deploy.restart_policy.condition", "any", service=empty.service)] if is_of_file else []
        proof = Source.OUTAGES("seen", empty.message).with_fix("", settings)
        harms.append(FaultProblem.SLOT_EMPTY(empty.service, proof, setting=empty.restart_policy))
    for other in others[:_DISCREPANCIES_SHOWN]:
        harms.append(FaultProblem.NOT_RECOVERED(others[0].aspect, Source.OUTAGES("seen", other.message)))
    for harm in harms:
        harm.keys = {UNRECOVERED_KEY}
        harm.add("when", f"{recovery.seconds:.0f} s after the last fault")
        yield harm


def _is_harmless(draft: Draft, run: Measured) -> bool:
    """Whether only the orchestrator has caused this problem, it has cost no request, and the budget leaves it open."""
    if draft.losses:
        return False
    if draft.kind is FaultProblem.NOT_RECOVERED and run.audits.recovery:
        return all(discrepancy.is_surplus for discrepancy in run.audits.recovery.discrepancies)
    if draft.kind is Cause.POLICY_BROKEN:
        return VIOLATIONS_KEY not in run.budget.limits
    return draft.kind is StackProblem.UPDATE_DISTURBED and run.service is not None and run.service.engine == "docker"
