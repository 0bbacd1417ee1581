"""Decides which observations of a release an injected fault or a drain may have disturbed. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.observations import Cell, Judgment
from pytest_swarm.analysis.audits.release.task_failures import AFTER_FAULT_SECONDS
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation


def disturbances_between(began: float, ended: float, operations: Iterable[Operation]) -> list[Operation]:
    """Return the faults and drains in this period, and earlier ones from which the stack may still be recovering."""
    return [
        operation
        for operation in operations
        if operation.is_fault or operation.kind is OperationKind.DRAIN
        if operation.started <= ended and began <= operation.finished + AFTER_FAULT_SECONDS
    ]


def named(disturbance: Operation) -> str:
    return f'the fault "{disturbance.name}"' if disturbance.is_fault else f"the drain of {disturbance.subject}"


def first_new_symptom(before: Sequence[Cell], after: Sequence[Cell]) -> Cell | None:
    """Return the worst cell that a sweep has made failed or suspect, unless its failure was confirmed `before`."""
    confirmed = {cell.key for cell in before if cell.judgment is Judgment.FAILED}
    earlier = {(cell.state, cell.key, cell.judgment) for cell in before}
    swept = [cell for cell in after if not cell.state.is_step and cell.key not in confirmed]
    new = [cell for cell in swept if (cell.state, cell.key, cell.judgment) not in earlier]
    ranked = (cell for judgment in (Judgment.FAILED, Judgment.SUSPECT) for cell in new if cell.judgment is judgment)
    return next(ranked, None)
