"""States the expected losses and the recovery in a line each, and describes a swarm that has not recovered. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.analysis.audits.faults import LossReason
from pytest_swarm.analysis.budget import OF_LOSSES, UNEXPECTED_KEY, UNRECOVERED_KEY
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.drafts import Draft, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.outcome import Measured

_REASONS = {
    LossReason.ENTRY_NODE: "sent to a faulted node",
    LossReason.TASK_NODE: "for a task on a faulted node",
    LossReason.CRASH: "for a task that crashed",
    LossReason.NO_REPLICAS: "while the update policy allowed no replica",
}
_DISCREPANCIES_SHOWN = 5


class FaultProblem(ProblemKind):
    NOT_RECOVERED = (
        Rank.STEP,
        "The swarm did not recover from its faults: the check of its {subject} failed",
        "This is a fault of the orchestrator: please report it with this run's summary.json. A forced update of the "
        "service may repair it.",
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
        recovery = run.audits.recovery
        if recovery is None or not any(verdict.key == UNRECOVERED_KEY for verdict in run.broken):
            return drafts
        draft = FaultProblem.NOT_RECOVERED(recovery.discrepancies[0].aspect, keys=[UNRECOVERED_KEY])
        draft.add("when", f"{recovery.seconds:.0f} s after the last fault")
        draft.add("seen", *(each.message for each in recovery.discrepancies[:_DISCREPANCIES_SHOWN]))
        return [*drafts, draft]

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        losses = run.audits.expected_losses
        if losses is not None and losses.expected:
            counts = ", ".join(f"{count} {_REASONS[reason]}" for reason, count in losses.expected.items())
            yield Section.FACT(f"expected losses: {counts}; {losses.unexpected} unexpected")
        if recovery := run.audits.recovery:
            yield Section.WARNING(recovery.headline) if recovery.discrepancies else Section.FACT(recovery.headline)
            for gap in recovery.not_checked:
                yield Section.NOTE.routine(f"the recovery check left out {gap}", untested="parts of the recovery")

    def _without_expected(self, drafts: list[Draft]) -> Iterator[Draft]:
        for draft in drafts:
            is_only_of_losses = bool(draft.losses) and not (draft.keys or draft.has_failed_step)
            draft.losses = [entry for entry in draft.losses if entry.record.request_id not in self.expected]
            if draft.losses or not is_only_of_losses:
                yield draft


def _judges_only_unexpected(run: Measured) -> bool:
    return run.budget.limits.keys() & {"lost", *OF_LOSSES} == {UNEXPECTED_KEY}
