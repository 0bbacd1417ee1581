"""Says which state a release was in at a given time, for the load's requests and the logs. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.schedules.under_load.disturbances import disturbances_between

_DURING_AND_AFTER = {
    OperationKind.MIGRATION: (State.MIGRATION, State.MIGRATED),
    OperationKind.UPDATE: (State.UPDATE, State.NEW),
    OperationKind.ROLLBACK: (State.ROLLBACK, State.ROLLED_BACK),
}


def step_of(operation: Operation) -> State | None:
    """Return the state during an operation, if that is a step of a release."""
    during, _ = _DURING_AND_AFTER.get(operation.kind, (None, None))
    return during


def state_at(moment: float, operations: Sequence[Operation]) -> State | None:
    """Return the state; None during an operation that is not a release step, and soon after a fault or drain."""
    if disturbances_between(moment, moment, operations):
        return None
    state = State.OLD
    for operation in sorted(operations, key=lambda operation: operation.started):
        if moment < operation.started:
            continue
        is_running = moment <= operation.finished
        if step := _DURING_AND_AFTER.get(operation.kind):
            during, after = step
            state = during if is_running or operation.has_failed else after
        elif is_running:
            return None
    return state
