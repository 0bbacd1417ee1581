"""Feature levels of the replicated state, so that no manager receives a change that it does not support.

Managers are upgraded one by one. An older manager would miss an unknown action or enum value, and drop an unknown
field, so the replicated state has a level. The leader raises it when every manager has reported support for the next
one (`raft/replica.py`), and until then nothing of that level is proposed. The level never decreases, and a manager that
does not support it cannot join. etcd's cluster version works like this.

To add a stored action, field or enum value: list it in `ADDED_IN_LEVEL` with the next level, and raise
`MAX_FEATURE_LEVEL` to that level. If a release already has that level, start a new one. Handlers and proposers check
`ClusterState.level` before using the addition, as does a handler whose behaviour changes at a level.
"""

from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from typing import Any

from msgspec import NODEFAULT, Struct
from msgspec.structs import FieldInfo, fields

from orchestrator.model.errors import FailedPrecondition

MIN_FEATURE_LEVEL = 1
"""The level of a manager that does not report one."""
MAX_FEATURE_LEVEL = 4
"""The highest level that this version supports."""

ADDED_IN_LEVEL: Mapping[str, int] = {
    "RaiseLevel": 2,
    "Service.repeated_spec": 2,
    "UpdateService.repeats": 2,
    "NoteShutdown": 3,
    "Node.is_shutting_down": 3,
    "RollbackTarget": 4,
    "Service.rollback_target": 4,
    "TaskStatus.run_seconds": 4,
    "TaskStatus.is_node_fault": 4,
}
"""The level that added a class ("RaiseLevel"), a field ("Service.labels") or an enum value ("ServiceMode=global").

The names are the serialized ones. Unlisted names belong to the first level. A class entry covers its fields.
`tests/unit/orchestrator/state/test_levels.py` checks this table against the classes.
"""


STABLE_VERSIONS_LEVEL = 2
"""From this level on, the orchestrator's own writes keep the object versions that user updates must match."""
SHUTDOWN_LEVEL = 3
"""From this level on, managers drain a node whose host is shutting down."""
LASTING_UPDATES_LEVEL = 4
"""From this level on, an update outlasts changes that replace no task, and a task's status says how it ended."""
STARTED_DNS_LEVEL = 4
"""From this level on, the start of a task's container raises the network revision, because it adds DNS records."""


class UnsupportedFeature(ValueError):
    """The managers have committed something that this version does not support; `str(error)` names it."""


def wire_name(kind: type) -> str:
    """The name under which a class is stored and sent: its own, unless it was renamed and has a `wire_name`."""
    return getattr(kind, "wire_name", kind.__name__)


def check_level(level: int) -> None:
    """Raise `UnsupportedFeature` if this version does not support the level."""
    if level > MAX_FEATURE_LEVEL:
        raise UnsupportedFeature(f"changes of level {level} (it supports levels up to {MAX_FEATURE_LEVEL})")


def reject_unsupported(
    actions: Iterable[object], level: int, added_in_level: Mapping[str, int] = ADDED_IN_LEVEL
) -> None:
    """Raise `FailedPrecondition` if an action uses a feature that was added after `level`."""
    newer = {name for name, added_in in added_in_level.items() if added_in > level}
    if not newer:
        return
    found = next((name for action in actions for name in _names_in(action) if name in newer), None)
    if found is not None:
        raise FailedPrecondition(f"upgrade all managers first: some do not support {found} yet")


def _names_in(value: Any) -> Iterator[str]:
    """The classes, enum values and fields that `value` uses. A field at its default counts as unused."""
    if isinstance(value, Enum):
        yield f"{type(value).__name__}={value.value}"
    elif isinstance(value, Struct):
        kind = wire_name(type(value))
        yield kind
        for field in fields(value):
            content = getattr(value, field.name)
            if content != _default_of(field):
                yield f"{kind}.{field.encode_name}"
                yield from _names_in(content)
    elif isinstance(value, tuple):
        for item in value:
            yield from _names_in(item)


def _default_of(field: FieldInfo) -> object:
    return field.default if field.default_factory is NODEFAULT else field.default_factory()
