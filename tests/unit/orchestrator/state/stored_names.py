"""The names in the stored state: classes, their fields, and enum values.

As a script, it prints one name per line, which shows what an earlier version stores.
"""

import enum
import sys
from collections.abc import Iterator
from typing import Any, get_args, get_type_hints

from msgspec import Struct
from msgspec.structs import fields

from orchestrator.state import cluster_state
from orchestrator.state.apply import HANDLERS


def stored_names() -> set[str]:
    """The names in the format of `orchestrator.state.levels.ADDED_IN_LEVEL`."""
    objects = (getattr(cluster_state, name) for name in vars(cluster_state) if not name.startswith("_"))
    tables = [kind for kind in objects if _is_object(kind) and kind.__module__.startswith("orchestrator.model")]
    seen: set[Any] = set()
    return {name for kind in (*HANDLERS, *tables) for name in _names_of(kind, seen)}


def _is_object(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Struct)


def _names_of(kind: Any, seen: set[Any]) -> Iterator[str]:
    for part in get_args(kind):
        yield from _names_of(part, seen)
    if not isinstance(kind, type) or kind in seen:
        return
    seen.add(kind)
    if issubclass(kind, enum.Enum):
        yield from (f"{kind.__name__}={member.value}" for member in kind)
    elif _is_object(kind):
        name = getattr(kind, "wire_name", kind.__name__)
        yield name
        types = get_type_hints(kind)
        for field in fields(kind):
            yield f"{name}.{field.encode_name}"
            yield from _names_of(types[field.name], seen)


if __name__ == "__main__":
    sys.stdout.writelines(f"{name}\n" for name in sorted(stored_names()))
