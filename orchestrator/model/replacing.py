"""Creates modified copies of frozen objects."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    # mypy knows the fields of structs too, but checks the arguments only for `dataclasses.replace`.
    from dataclasses import replace as replace  # noqa: TID251
else:
    from msgspec.structs import replace

__all__ = ["VERSION_FIELDS", "equal_except", "replace"]

VERSION_FIELDS = ("version", "updated_at")
"""The fields that change on every write of a cluster object."""


def equal_except(before: object | None, after: object | None, *names: str) -> bool:
    """Whether both objects exist and are equal except for the named fields."""
    if before is None or after is None:
        return False
    changed = {name: getattr(after, name) for name in names}
    return before is after or bool(replace(before, **changed) == after)  # type: ignore[type-var]
