"""Selects the project's files for the load's container: all that the Locust file refers to, and other small ones."""

from __future__ import annotations

import collections
import itertools
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.load.project.scan import LocustProject

MAX_MEGABYTES = 500
_MAX_ENTRIES = 100_000
_SMALL_ENTRIES = 1000
_SMALL_BYTES = 20_000_000
_SKIPPED = frozenset({".git", "node_modules", "__pycache__"})
_SKIPPED_WITH = (("pyvenv.cfg",), ("conda-meta",), ("CACHEDIR.TAG",), ("summary.json", "report.html"))
"""These mark Python environments, caches, and the plugin's reports."""


def project_files(project: LocustProject) -> set[Path]:
    # A string such as "shop" must not make a whole application count as data.
    named = project.named_paths - project.packages - {project.working_directory}
    paths = {project.working_directory, *project.modules}
    for path in {project.file.parent, *itertools.filterfalse(_is_skipped, named)}:
        paths.update(whole(path) or _small_part(path))
    for folder in {project.working_directory, *project.packages}:
        paths.update(_small_part(folder))
    return paths


def whole(root: Path) -> list[Path]:
    """Return a file, or a folder and its contents. Empty if that is too much to copy."""
    paths = []
    total = 0
    for path, size in _walk(root):
        paths.append(path)
        total += size
        if total > MAX_MEGABYTES * 1e6 or len(paths) > _MAX_ENTRIES:
            return []
    return paths


def _small_part(root: Path) -> Iterator[Path]:
    """Yield the smallest of the entries nearest to `root`. The cost does not grow with the project."""
    nearest = dict(itertools.islice(_walk(root), _SMALL_ENTRIES))
    total = 0
    for path in sorted(nearest, key=nearest.__getitem__):
        total += nearest[path]
        if total <= _SMALL_BYTES:
            yield path


def _walk(root: Path) -> Iterator[tuple[Path, int]]:
    """Yield files and folders with their sizes, breadth first. Follows links, whose targets the container lacks."""
    pending = collections.deque([root])
    while pending:
        path = pending.popleft()
        try:
            status = path.stat()
            if stat.S_ISREG(status.st_mode):
                yield path, status.st_size
            elif stat.S_ISDIR(status.st_mode) and (path == root or not _is_skipped(path)):
                pending.extend(_children(path))
                yield path, 0
        except OSError:  # it matters only if Locust opens it, which then says so
            continue


def _children(folder: Path) -> list[Path]:
    names = sorted(os.listdir(folder))
    if Path(os.path.expanduser("~")).resolve().is_relative_to(folder.resolve()):
        # The home folder and those above it are no project, and hold credentials.
        names = [name for name in names if not name.startswith(".") and os.path.isfile(folder / name)]
    return [folder / name for name in names]


def _is_skipped(folder: Path) -> bool:
    is_loop = folder.is_symlink() and any(map(folder.samefile, folder.parents))
    is_marked = any(all(os.path.exists(folder / name) for name in names) for names in _SKIPPED_WITH)
    return folder.name in _SKIPPED or is_loop or is_marked
