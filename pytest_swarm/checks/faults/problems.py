"""States the expected losses and the recovery, and describes what has not outlasted the faults. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.faults import ApplicationRecovery, Cure, LossReason, NodeOutage, RecoveryAudit
from pytest_swarm.analysis.budget import OF_LOSSES, UNEXPECTED_KEY, UNRECOVERED_KEY, VIOLATIONS_KEY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.checks.faults.lasting_failures import TAIL_SECONDS
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.drafts import Draft, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.loss_problems import OF_FAULTS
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
    STILL_FAILING = (
        Rank.RELEASE,
        "Requests that worked before the faults still fail after the swarm has recovered",
        "No experiment found a cure. Read the saved logs, and check whether a store has lost data.",
    )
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


class FaultsExplainer(Explainer):
    """It comes last, so that the other checks have described the losses that it keeps."""

    topic = Topic.CHANGE

    def __init__(self) -> None:
        self.expected: frozenset[str] = frozenset()
        """The IDs of the requests whose loss is expected."""

    def applies_to(self, run: Measured) -> bool:
        return run.audits.expected_losses is not None or run.audits.recovery is not None

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        if _judges_only_unexpected(run):
            drafts = list(self._without_expected(drafts))
        for outage in run.audits.expected_losses.outages if run.audits.expected_losses else ():
            drafts = _with_outage(drafts, outage)
        drafts = _without_orphans(drafts)
        for draft in drafts:
            _add_preceding_fault(draft, run)
        recovery = run.audits.recovery
        if recovery is None or not any(verdict.key == UNRECOVERED_KEY for verdict in run.broken):
            return drafts
        if recovery.application and recovery.has_failing_application:
            return _with_application(drafts, recovery.application, run)
        return [*drafts, *_of_discrepancies(recovery, run)]

    def complete(self, run: ExplainedRun, drafts: list[Draft], dialect: Dialect) -> list[Draft]:
        """Name the setting with which this history of a search would only warn."""
        is_strict_search = run.budget.defaults.get(VIOLATIONS_KEY) == 0
        if is_strict_search and drafts and all(_is_harmless(draft, run) for draft in drafts):
            drafts[0].add_to_fix(_ONLY_A_WARNING)
        return drafts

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

    def _without_expected(self, drafts: list[Draft]) -> Iterator[Draft]:
        for draft in drafts:
            is_only_of_losses = bool(draft.losses) and not (draft.keys or draft.has_failed_step)
            draft.losses = [entry for entry in draft.losses if entry.record.request_id not in self.expected]
            if draft.losses or not is_only_of_losses:
                yield draft


def _take_losses(own: Draft, drafts: Sequence[Draft], is_own: Callable[[Draft, Entry], bool]) -> list[Draft]:
    """Move the losses that a draft explains into it. Return the other drafts that still have something to say."""
    kept = []
    for draft in drafts:
        taken = {id(entry): entry for entry in draft.losses if is_own(draft, entry)}
        own.losses += taken.values()
        draft.losses = [entry for entry in draft.losses if id(entry) not in taken]
        if taken and not (draft.losses or draft.keys or draft.has_failed_step or draft.rank is Rank.STEP):
            own.logged += draft.logged
        else:
            kept.append(draft)
    return kept


def _without_orphans(drafts: Sequence[Draft]) -> list[Draft]:
    """Leave out the causes that lay behind losses for which the faults now account."""
    remaining = {
        entry.record.request_id
        for draft in drafts
        if not isinstance(draft.cause.kind, FaultProblem)
        for entry in draft.losses
    }

    def is_orphan(draft: Draft) -> bool:
        if not draft.hidden_by or draft.losses or draft.keys or draft.has_failed_step:
            return False
        return remaining.isdisjoint(entry.record.request_id for entry in draft.hidden_by)

    return [draft for draft in drafts if not is_orphan(draft)]


def _add_preceding_fault(draft: Draft, run: Measured) -> None:
    if not draft.losses or draft.code in OF_FAULTS or isinstance(draft.cause.kind, FaultProblem):
        return
    first = min(entry.record.scheduled for entry in draft.losses)
    ended = [fault for fault in run.operations if fault.finished < first and fault.may_affect(first, first)]
    if last := max(ended, key=lambda fault: fault.finished, default=None):
        draft.add("fault", f'"{last.label}" had ended {first - last.finished:.0f} s before the first of these losses')


def _with_outage(drafts: list[Draft], outage: NodeOutage) -> list[Draft]:
    if not outage.confined_by:
        kind = FaultProblem.DRAINED
    else:
        kind = FaultProblem.REPLICAS_TOGETHER if outage.replicas > 1 else FaultProblem.CANNOT_MOVE
    new = kind(outage.service, outage=outage)
    own = next((draft for draft in drafts if draft.cause == new.cause), new)
    earlier = len(own.losses)

    def is_during(draft: Draft, entry: Entry) -> bool:
        is_taken = isinstance(draft.cause.kind, FaultProblem)
        return not is_taken and entry.record.scheduled <= outage.until and outage.since <= entry.record.finished

    kept = _take_losses(own, drafts, is_during)
    if len(own.losses) == earlier:
        return kept
    own.add("down", f"{outage.service}, for up to {outage.until - outage.since:.0f} s after {outage.disturbance}")
    return kept if own in kept else [*kept, own]


def _with_application(drafts: list[Draft], application: ApplicationRecovery, run: Measured) -> list[Draft]:
    keys = [UNRECOVERED_KEY]
    dependencies = listed(application.dependencies)
    without_effect = [f"a restart of {name}" for name in application.restarted]
    if application.cure is Cure.RESTART:
        verb = "have" if application.dependencies[1:] else "has"
        event = f"{dependencies} {verb} restarted" if dependencies else "the faults"
        own = FaultProblem.NO_RECONNECTION(application.restarted[-1], keys=keys, event=event)
        own.add("proof", f"none failed after {without_effect.pop()}")
    elif application.cure is Cure.NEW_USERS:
        own = FaultProblem.SESSIONS_LOST(" or ".join(application.dependencies), keys=keys)
    else:
        own = FaultProblem.STILL_FAILING(keys=keys)
    own.add("seen", f"after the recovery, {application.failure}")
    if application.cure is not Cure.NEW_USERS:
        own.add("tried", f"without effect: {listed(['waiting', 'new users', *without_effect])}")
    ended = max(entry.record.scheduled for entry in run.ledger.entries)
    lasting = [draft for draft in drafts if any(each.record.scheduled > ended - TAIL_SECONDS for each in draft.losses)]

    def is_explained(draft: Draft, _: Entry) -> bool:
        is_guess = draft in lasting and application.cure is not Cure.NONE
        return (is_guess or draft.code in OF_FAULTS) and not isinstance(draft.cause.kind, FaultProblem)

    return [own, *_take_losses(own, drafts, is_explained)]


def _of_discrepancies(recovery: RecoveryAudit, run: Measured) -> Iterator[Draft]:
    when = f"{recovery.seconds:.0f} s after the last fault"
    for empty in filter(lambda discrepancy: discrepancy.restart_policy, recovery.discrepancies):
        draft = FaultProblem.SLOT_EMPTY(empty.service, keys=[UNRECOVERED_KEY], setting=empty.restart_policy)
        draft.add("when", when)
        draft.add("seen", empty.message)
        if run.service and run.service.stack_files:
            draft.fixes = [Fix("deploy.restart_policy.condition", "any", service=empty.service)]
        yield draft
    if others := [discrepancy for discrepancy in recovery.discrepancies if not discrepancy.restart_policy]:
        draft = FaultProblem.NOT_RECOVERED(others[0].aspect, keys=[UNRECOVERED_KEY])
        draft.add("when", when)
        draft.add("seen", *(each.message for each in others[:_DISCREPANCIES_SHOWN]))
        yield draft


def _is_harmless(draft: Draft, run: Measured) -> bool:
    """Whether only the orchestrator has caused this problem, it has cost no request, and the budget leaves it open."""
    if draft.losses:
        return False
    if draft.cause.kind is FaultProblem.NOT_RECOVERED and run.audits.recovery:
        return all(discrepancy.is_surplus for discrepancy in run.audits.recovery.discrepancies)
    if draft.cause.kind is Cause.POLICY_BROKEN:
        return VIOLATIONS_KEY not in run.budget.limits
    return (
        draft.cause.kind is StackProblem.UPDATE_DISTURBED and run.service is not None and run.service.engine == "docker"
    )


def _judges_only_unexpected(run: Measured) -> bool:
    return {verdict.key for verdict in run.verdicts} & {"lost", *OF_LOSSES} == {UNEXPECTED_KEY}
