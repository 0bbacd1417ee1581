"""The sequential model of a cluster object: a register that holds one value or nothing.

Each value is written once in a history, so a compare-and-set by version is also one by value: an update that names the
version of an old value must be rejected.
"""

from tests.consistency.history import Action, FailureReason, Operation, Outcome

State = str | None
"""The object's value; None while the object does not exist."""


class Impossible(Exception):
    """The operation cannot have had that outcome in that state."""


def after(state: State, operation: Operation, *, only_clients_write: bool) -> State:
    """The state after the operation, assuming that an info succeeded. Raises `Impossible`.

    `only_clients_write` means that only clients change the object, so a version is stale only if its value is. The
    cluster itself writes to services and nodes, so their version can be stale while the value is not.
    """
    if operation.outcome is Outcome.FAIL:
        _require(_is_valid_failure(state, operation, only_clients_write))
        return state
    if operation.action is Action.READ:
        _require(operation.value == state)
        return state
    if operation.action is Action.CREATE:
        _require(state is None)
        return operation.value
    _require(state is not None)
    if operation.action is Action.REMOVE:
        return None
    _require(operation.expected == state)
    return operation.value


def _is_valid_failure(state: State, operation: Operation, only_clients_write: bool) -> bool:
    if operation.reason is FailureReason.EXISTS:
        return state is not None
    if operation.reason is FailureReason.ABSENT:
        return state is None
    if operation.reason is FailureReason.STALE:
        return state is not None and not (only_clients_write and state == operation.expected)
    return True


def _require(condition: bool) -> None:
    if not condition:
        raise Impossible
