"""Feature levels of the replicated state, so that no manager receives a change that it does not support.

Managers are upgraded one by one. An older manager would miss an unknown action or enum value, and drop an unknown
field, so the replicated state has a level. The leader raises it when every manager has reported support for the next
one (`raft/replica.py`), and until then nothing of that level is proposed. The level never decreases, and a manager that
does not support it cannot join. etcd's cluster version works like this.

To add an action, a field or an enum value to what is stored: name it in `SINCE` with the next level, and raise `LEVEL`
to it. If a release already has that level, begin another one. Handlers and proposers check `ClusterState.level` before
using it, as does a handler whose behaviour changes at a level.
"""

from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from typing import Any

from msgspec import NODEFAULT, Struct
from msgspec.structs import FieldInfo, fields

from orchestrator.model.errors import FailedPrecondition

FIRST_LEVEL = 1
"""What a manager understands that does not say its level."""
LEVEL = 3
"""The latest level that this version understands."""

SINCE: Mapping[str, int] = {
    "RaiseLevel": 2,
    "Service.repeated_spec": 2,
    "UpdateService.repeats": 2,
    "NoteShutdown": 3,
    "Node.is_shutting_down": 3,
}
"""The level that brought a class ("RaiseLevel"), a field ("Service.labels") or a word ("ServiceMode=global").

What is not here is of the first level. A class stands for its fields. `tests/unit/state/test_levels.py` compares this
with the classes.
"""


STEADY_VERSIONS = 2
"""The level from which on what the cluster notes by itself leaves the versions that users' changes must name."""
SHUTDOWNS = 3
"""The level from which on managers move tasks away from a machine that shuts down."""


class NotUnderstood(ValueError):
    """This version lacks something that the managers have committed; `str(error)` names it in a few words."""


def check_level(level: int) -> None:
    """Raise `NotUnderstood` if this version does not know all changes of that level."""
    if level > LEVEL:
        raise NotUnderstood(f"changes of level {level} (it supports levels up to {LEVEL})")


def refuse_newer(actions: Iterable[object], level: int, since: Mapping[str, int] = SINCE) -> None:
    """Raise `FailedPrecondition` if any of the actions has something that came after that level."""
    newer = {name for name, came in since.items() if came > level}
    if not newer:
        return
    found = next((name for action in actions for name in _names_in(action) if name in newer), None)
    if found is not None:
        raise FailedPrecondition(f"upgrade all managers first: some do not support {found} yet")


def _names_in(value: Any) -> Iterator[str]:
    """The classes, words and fields that the value makes use of. A field with its default is not used."""
    if isinstance(value, Enum):
        yield f"{type(value).__name__}={value.value}"
    elif isinstance(value, Struct):
        kind = type(value).__name__
        yield kind
        for field in fields(value):
            content = getattr(value, field.name)
            if content != _default_of(field):
                yield f"{kind}.{field.name}"
                yield from _names_in(content)
    elif isinstance(value, tuple):
        for item in value:
            yield from _names_in(item)


def _default_of(field: FieldInfo) -> object:
    return field.default if field.default_factory is NODEFAULT else field.default_factory()
