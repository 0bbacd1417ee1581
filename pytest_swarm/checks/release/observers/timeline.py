"""Says which state a release was in at a given time, for the load's requests and the logs."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.observers.disturbances import disturbances_between
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime import clock
from swarm_loadgen.record import ClientRecord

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


class ReleaseTimeline:
    """The course of the release that begins now."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._earlier_operations = len(cluster.operations)
        self._ended = math.inf
        self.reached: list[State] = []
        """The states of the stack itself after the control."""

    @property
    def operations(self) -> Sequence[Operation]:
        return self._cluster.operations[self._earlier_operations :]

    @property
    def is_rolled_back(self) -> bool:
        return self.reached[-1] is State.ROLLED_BACK

    def state_at(self, moment: float) -> State | None:
        return state_at(moment, self.operations) if moment < self._ended else None

    def end(self) -> None:
        """From now on, requests, logs and jobs belong to a step after the load, and not to a state of the stack."""
        self._ended = min(self._ended, clock.now())

    def disturbances(self, began: float, ended: float) -> list[Operation]:
        return disturbances_between(began, ended, [*self._cluster.operations_in_progress, *self._cluster.operations])

    def undisturbed(self, records: Iterable[ClientRecord]) -> list[ClientRecord]:
        return [record for record in records if not self.disturbances(record.scheduled, record.finished)]
