"""Locates modules without importing them. Divides `sys.path` into installed packages and the project's source."""

from __future__ import annotations

import importlib.util
import os
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path

_SITE_NAMES = frozenset({"site-packages", "dist-packages"})


def site_folders() -> list[Path]:
    return [folder for folder in _entries() if _is_site(folder)]


def source_folders() -> list[Path]:
    """Return the folders that PYTHONPATH, pytest and editable installs have added."""
    return [folder for folder in _entries() if _is_source(folder)]


def python_path() -> list[Path]:
    return [Path(entry).resolve() for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]


def hooked_folders(name: str) -> list[Path]:
    """Return the source folders with a top-level module. Some editable installs reveal them only to an import hook."""
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):  # a hook refuses the name, or the module was created at run time
        return []
    if spec is None:
        return []
    locations = spec.submodule_search_locations or [spec.origin or ""]
    folders = [Path(location).parent.resolve() for location in locations if os.path.isabs(location)]
    return [folder for folder in folders if _is_source(folder)]


def module_files(folder: Path, name: str) -> Iterator[Path]:
    """Yield the files below `folder` that an import of the dotted name would run."""
    for part in name.split("."):
        if part == "*":
            yield from folder.glob("*.py")
        yield from filter(os.path.isfile, (folder / f"{part}.py", folder / part / "__init__.py"))
        folder = folder / part
        if not os.path.isdir(folder):
            return


def _entries() -> list[Path]:
    return list(dict.fromkeys(Path(entry).resolve() for entry in sys.path if os.path.isdir(entry)))


def _is_site(folder: Path) -> bool:
    return folder.name in _SITE_NAMES or any(folder.glob("*.dist-info"))


def _is_source(folder: Path) -> bool:
    of_python = [Path(sysconfig.get_path(name)).resolve() for name in ("stdlib", "scripts")]
    return not any(map(folder.is_relative_to, of_python)) and not _is_site(folder)
