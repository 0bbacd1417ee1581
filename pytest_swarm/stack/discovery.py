"""Finds the files that `docker compose` reads when none is named. Compose has no command that prints them."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from pytest_swarm.cluster.compose.compose_files import compose_variables, find_file
from pytest_swarm.cluster.compose.translation import BadStack

_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))
_MAX_SUGGESTED = 5


def default_files(folder: Path, progress: Callable[[str], None]) -> list[Path]:
    """Return those of COMPOSE_FILE, or else the nearest Compose file and its override. Raises BadStack."""
    named, separator = compose_variables(folder, ["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR"], progress)
    if named:
        try:
            return [find_file(folder / name) for name in named.split(separator or os.pathsep)]
        except BadStack as error:
            raise BadStack(f"correct COMPOSE_FILE: {error}") from None
    for candidate in (folder, *folder.parents):
        if found := files_in(candidate):
            return found
    others = [str(path.relative_to(folder)) for up in ("", "*/") for path in sorted(folder.glob(f"{up}*compose*.y*ml"))]
    example = f", such as {' or '.join(others[:_MAX_SUGGESTED])}" if others else ""
    raise BadStack(f"there is no compose.yaml or docker-compose.yml in or above {folder}: name a Compose file{example}")


def files_in(folder: Path) -> list[Path]:
    """Return the folder's Compose file, if it has one, and its override."""
    found = _first(folder, _NAMES)
    return found and found + _first(folder, _OVERRIDES)


def env_files_for(files: Sequence[Path], folder: Path) -> tuple[str, ...]:
    """Compose prefers the `.env` of the folder in which it began to search to that of the project."""
    if files[0].parent == folder or "COMPOSE_ENV_FILES" in os.environ or not _first(folder, [".env"]):
        return ()
    return tuple(map(str, [*_first(files[0].parent, [".env"]), folder / ".env"]))


def unread_override(files: Sequence[Path]) -> list[Path]:
    """Return the override that Compose would have added, had its file not been named."""
    return files_in(files[0].parent)[1:] if len(files) == 1 and files[0].name in _NAMES else []


def _first(folder: Path, names: Sequence[str]) -> list[Path]:
    return [folder / name for name in names if os.path.isfile(folder / name)][:1]
