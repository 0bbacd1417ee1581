"""The kinds and outcomes of operations. Decisions read these; an operation's name is only shown. Pure."""

from __future__ import annotations

import enum


class OperationKind(enum.StrEnum):
    """What an operation does. To add a kind, add a member: its value begins the operation's name."""

    UPDATE = "update"
    ROLLBACK = "rollback"
    MIGRATION = "migration"
    RESTORE = "restore"
    UNDO = "undo"
    NETWORK_CHANGE = "network change"
    CHANGE = "change"
    SCALE = "scale"
    DRAIN = "drain"
    FAULT = "fault"
    OTHER = "other"

    def label(self, subject: str | None) -> str:
        """Return a text such as `drain n2`. The subject of a fault or an unknown operation is its whole label."""
        if subject is None:
            return self.value
        return subject if self in (OperationKind.FAULT, OperationKind.OTHER) else f"{self.value} {subject}"


class OperationOutcome(enum.Enum):
    COMPLETED = enum.auto()
    FAILED = enum.auto()
    SUPERSEDED = enum.auto()


def operation_name(kind: OperationKind, subject: str | None, *, has_failed: bool) -> str:
    # `watch` reports a failed undo as a problem, and names its phase `undo` in either case.
    prefix = "failed " if has_failed and kind is not OperationKind.UNDO else ""
    return prefix + kind.label(subject)


def read_legacy_name(name: str, *, is_fault: bool) -> tuple[OperationKind, str | None, bool]:
    """Return the kind, the subject and whether it failed, for an operation that has only a name."""
    if is_fault:
        return OperationKind.FAULT, name, False
    label = name.removeprefix("failed ")
    has_failed = label != name
    verb, _, subject = label.partition(" ")
    if verb in (OperationKind.SCALE, OperationKind.DRAIN) and subject:
        return OperationKind(verb), subject, has_failed
    if label in list(OperationKind):
        return OperationKind(label), None, has_failed
    return OperationKind.OTHER, label, has_failed
