"""A history: the clients' operations on named cluster objects and their results, which `checker` verifies.

The terms are Jepsen's: an operation is invoked and later completes as ok, fail (it definitely changed nothing) or info
(indeterminate: it may take effect at any time after its invocation, or never).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

NEVER = float("inf")


class Action(StrEnum):
    """The type of an operation. An update names the version that it replaces, so it is a compare-and-set."""

    CREATE = "create"
    READ = "read"
    UPDATE = "update"
    REMOVE = "remove"


class Outcome(StrEnum):
    """How an operation completed."""

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


class FailureReason(StrEnum):
    """Why an operation failed, which may reveal the object's state."""

    EXISTS = "exists"
    ABSENT = "absent"
    STALE = "stale"
    """The version that the update names is not the current one."""
    NOT_SERVED = "not served"
    """The request never reached the cluster, or was a read without a response, so it carries no information."""


@dataclass(frozen=True, slots=True)
class Operation:
    """One client's request for one object. Times are in seconds of one monotonic clock."""

    client: str
    key: str
    """The object's kind and name."""
    action: Action
    invoked: float
    completed: float
    """`NEVER` for info, which may take effect at any time."""
    outcome: Outcome
    value: str | None = None
    """The unique value written by a create or update, or the value read; None if the read found no object."""
    expected: str | None = None
    """For an update, the value that was read together with `version`."""
    version: int | None = None
    """The version that an update replaces, or that a read returned."""
    reason: FailureReason | None = None
    is_final: bool = False
    """Whether the operation was invoked after all faults were healed."""
    note: str = ""
    """The response's error text, shown in findings."""

    @property
    def changes_nothing(self) -> bool:
        """Whether the operation definitely left the object unchanged."""
        return self.action is Action.READ or self.outcome is Outcome.FAIL

    def __str__(self) -> str:
        end = "..." if self.completed == NEVER else f"{self.completed:.3f}"
        parts = [f"{self.invoked:.3f}-{end} {self.client} {self.action} {self.key}: {self.outcome}"]
        if self.action is Action.READ and self.outcome is Outcome.OK:
            parts.append(f"saw {self.value or 'nothing'}")
        elif self.value is not None:
            parts.append(f"wrote {self.value}")
        if self.expected is not None:
            parts.append(f"over {self.expected}")
        if self.version is not None:
            parts.append(f"at version {self.version}")
        if self.reason is not None:
            parts.append(f"({self.reason})")
        if self.note:
            parts.append(f'"{self.note}"')
        return " ".join(parts)


def by_key(history: Iterable[Operation]) -> Mapping[str, list[Operation]]:
    """The operations of each object, in the order in which they were invoked."""
    keys: dict[str, list[Operation]] = {}
    for operation in sorted(history, key=lambda operation: operation.invoked):
        keys.setdefault(operation.key, []).append(operation)
    return keys


def tally(history: Iterable[Operation]) -> dict[Outcome, int]:
    """Count the operations by outcome."""
    counts = dict.fromkeys(Outcome, 0)
    for operation in history:
        counts[operation.outcome] += 1
    return counts
