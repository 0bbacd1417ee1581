"""Assigns paths to groups by how they start."""

from __future__ import annotations

from collections.abc import Mapping, Sequence


def group_of(path: str, groups: Mapping[str, Sequence[str]]) -> str:
    """Return the group that has the longest prefix of the path."""
    owners = {prefix: name for name, prefixes in groups.items() for prefix in prefixes}
    return owners[max(filter(path.startswith, owners), key=len)]
