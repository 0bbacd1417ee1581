"""The task state machine: the allowed transitions and their owners.

Follows swarmkit's `design/tla/Tasks.tla`: no transition goes backwards, and each state has one owner. `apply` calls
`check_transition` before it changes a task's observed state; no other code validates transitions.
"""

from enum import StrEnum

from orchestrator.model.errors import InvalidTransition
from orchestrator.model.task import TaskState


class Owner(StrEnum):
    """The component that may make a transition."""

    ALLOCATOR = "allocator"
    SCHEDULER = "scheduler"
    AGENT = "agent"
    LIVENESS = "liveness"
    """The managers, if a task's node will never report again or never received the task."""


_S = TaskState
_AGENT_STATES = (_S.ASSIGNED, _S.ACCEPTED, _S.PREPARING, _S.READY, _S.STARTING, _S.RUNNING)
_TERMINAL = (_S.COMPLETE, _S.SHUTDOWN, _S.FAILED)


def _agent_transitions(source: TaskState) -> dict[TaskState, Owner]:
    later = [state for state in _AGENT_STATES if state > source]
    # A task that fails before it starts is REJECTED; a later failure is FAILED.
    ends = _TERMINAL if source >= _S.STARTING else (*_TERMINAL, _S.REJECTED)
    return dict.fromkeys((*later, *ends), Owner.AGENT)


TRANSITIONS: dict[TaskState, dict[TaskState, Owner]] = {
    _S.NEW: {_S.PENDING: Owner.ALLOCATOR},
    _S.PENDING: {_S.ASSIGNED: Owner.SCHEDULER},
    **{source: _agent_transitions(source) for source in _AGENT_STATES},
}
"""The allowed transitions with their owners. A report may skip states, because the agent coalesces rapid changes."""

_BY_LIVENESS = {
    **dict.fromkeys((_S.NEW, _S.PENDING), (_S.SHUTDOWN,)),
    **dict.fromkeys(_AGENT_STATES, (_S.SHUTDOWN, _S.ORPHANED)),
}


def check_transition(before: TaskState, after: TaskState, owner: Owner) -> None:
    """Raise `InvalidTransition` unless `owner` may move a task from `before` to `after`.

    The agent may also report the same state again, with a new message.
    """
    if owner is Owner.LIVENESS and after in _BY_LIVENESS.get(before, ()):
        return
    if owner is Owner.AGENT and before == after and before >= TaskState.ASSIGNED:
        return
    if TRANSITIONS.get(before, {}).get(after) is not owner:
        raise InvalidTransition(f"task: {owner} may not move {before.name.lower()} to {after.name.lower()}")
