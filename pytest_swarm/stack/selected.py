"""Limits a stack to the services that the user has selected, by one more Compose file."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from pytest_swarm.cluster.compose.compose_files import outline
from pytest_swarm.cluster.compose.selection import SELECTION_FILE, Selection
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.runtime.host.folders import scratch_folder
from pytest_swarm.runtime.messages import Message


def selection_files(selection: Selection, folder: Path) -> list[Path]:
    """Return what to add to the Compose files of each version."""
    if selection == Selection():
        return []
    file = folder / SELECTION_FILE
    file.write_bytes(msgspec.json.encode(selection))
    return [file]


@contextlib.contextmanager
def selecting(selection: Selection, files: Sequence[Path], notes: Callable[[str], None]) -> Iterator[list[Path]]:
    """Yield the `selection_files`. Raises BadStack for a profile that the files lack."""
    if selection == Selection():
        yield []
        return
    with scratch_folder() as folder:
        added = selection_files(selection, folder)
        services = outline([*files, *added], notes).all_services
        known = profiles_of(services)
        if unknown := [name for name in selection.profiles if name not in ("*", *known)]:
            template = "{name.profiles} names {unknown}, but the Compose file has {known}"
            raise BadStack(Message(template, unknown=", ".join(unknown), known=", ".join(sorted(known)) or "none"))
        # The other version may have them.
        if absent := [name for name in selection.without if name not in services]:
            notes(f"there is no {' or '.join(absent)} to leave out: the Compose file has {', '.join(services)}")
        yield added


def profiles_of(services: Mapping[str, Body]) -> set[str]:
    return {profile for body in services.values() for profile in body.get("profiles") or ()}


def names_in(values: Sequence[str]) -> tuple[str, ...]:
    """Each value may list several names."""
    return tuple(name for value in values for name in value.replace(",", " ").split())
