"""Says which state a release was in at a given time, for the load's requests and the logs. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.phases import MIGRATION, ROLLBACK, Operation

_DURING_AND_AFTER = {
    MIGRATION: (State.MIGRATION, State.MIGRATED),
    "update": (State.UPDATE, State.NEW),
    ROLLBACK: (State.ROLLBACK, State.ROLLED_BACK),
}


def state_at(moment: float, operations: Iterable[Operation]) -> State | None:
    """Return the state, or None during an operation that is no step of a release, such as an injected fault."""
    state = State.OLD
    for operation in operations:
        if moment < operation.started:
            continue
        is_running = moment <= operation.finished
        if step := _DURING_AND_AFTER.get(operation.name.removeprefix("failed ")):
            during, after = step
            state = during if is_running or operation.has_failed else after
        elif is_running:
            return None
    return state
