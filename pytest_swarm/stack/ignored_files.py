"""Gives the exports of `--from` the settings and environments that git ignores, but no ignored code."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path

from pytest_swarm.cluster.compose.mounts import DATA_SUFFIXES
from pytest_swarm.runtime.messages import first_few
from pytest_swarm.stack.file_kinds import HEAD_BYTES, is_build_output

_MAX_SETTINGS_BYTES = 1_000_000
_MAX_SETTINGS_FILES = 100
_ENVIRONMENTS = frozenset([".venv", "venv", "node_modules"])
"""Ignored folders that the tests of any version need."""
_BY_PRODUCTS = frozenset([".swarm", "swarm-report", "__pycache__"])
_TOOL_OUTPUT = re.compile(r"(?:^|/)(?:htmlcov|coverage|[\w-]+-report|\.tox|\.nox|\.husky)(?:/|$)|\.pyc$")
"""No service needs these, so their absence explains no failure."""


def outermost(names: Iterable[str]) -> list[str]:
    """Replace the contents of an environment by its folder. Git lists them if the folder has its own .gitignore."""

    def environment_of(path: Path) -> Path:
        return next((folder for folder in reversed(path.parents) if folder.name in _ENVIRONMENTS), path)

    return list(dict.fromkeys(str(environment_of(Path(name))) for name in names))


def without_by_products(untracked: Sequence[str]) -> list[str]:
    """Leave out what testing itself adds to a working tree, which the project's .gitignore may not know."""
    environments = tuple(name.removesuffix("pyvenv.cfg") for name in untracked if name.endswith("/pyvenv.cfg"))
    return [
        name for name in untracked if not name.startswith(environments) and _BY_PRODUCTS.isdisjoint(name.split("/"))
    ]


def copy_settings(working_tree: Path, names: Iterable[str], old: Path, new: Path) -> list[str]:
    """Copy small ignored files and folders, such as `.env` or `certs`. Return those that are left out as code.

    The new version lacks those too: otherwise the versions would differ even if the release changes nothing.
    """
    left_out = []
    for name in names:
        source = working_tree / name
        if (source.name in _ENVIRONMENTS and not source.is_file()) or "cache" in source.name:
            continue
        with contextlib.suppress(OSError):
            files = list(itertools.islice(source.rglob("*"), _MAX_SETTINGS_FILES + 1)) if source.is_dir() else [source]
            if not os.path.lexists(old / name) and any(_is_code(file, working_tree) for file in files):
                left_out.append(name)
            elif _are_settings(files):
                for target in (root / name for root in (old, new) if not os.path.lexists(root / name)):
                    target.parent.mkdir(parents=True, exist_ok=True)
                    (shutil.copytree if source.is_dir() else shutil.copy)(source, target)
    return [name for name in left_out if not _TOOL_OUTPUT.search(name)]


def left_out_hint(names: Sequence[str]) -> str:
    remedy = "if it is needed, generate it in the Dockerfile, or build both versions yourself and name their images"
    return f"a release from a git ref leaves out the ignored code in {first_few(names)}: {remedy}" if names else ""


def missed_data_hint(absent: Sequence[str], failure: str) -> str:
    """Name those of the ignored paths that an export lacks which a failed build mentions."""
    words = {word.rstrip(".") for word in re.findall(r"[\w.+@-]+", failure)}
    missed = [name for name in absent if Path(name).name in words]
    remedy = "if it is needed, fetch it in the Dockerfile, or build both versions yourself and name their images"
    return f"a release from a git ref leaves out the ignored data in {first_few(missed)}: {remedy}" if missed else ""


def link_environments(working_tree: Path, names: Iterable[str], root: Path) -> None:
    def link(folder: Path) -> None:
        # A package manager that empties the folder then removes only links.
        (root / folder).mkdir()
        for entry in (working_tree / folder).iterdir():
            real = Path(os.path.realpath(entry))
            own = root / folder / entry.name
            if real.is_relative_to(working_tree) and _ENVIRONMENTS.isdisjoint(real.relative_to(working_tree).parts):
                # A workspace package, of which the export has its own version.
                own.symlink_to(os.path.relpath(real, entry.parent) if entry.is_symlink() else entry)
            elif entry.name.startswith("@") and entry.is_dir():
                link(folder / entry.name)
            else:
                own.symlink_to(entry)

    for folder in map(Path, names):
        is_environment = folder.name in _ENVIRONMENTS and (working_tree / folder).is_dir()
        if is_environment and (root / folder).parent.is_dir() and not os.path.lexists(root / folder):
            link(folder)


def _is_code(path: Path, working_tree: Path) -> bool:
    if not path.is_file() or path.parent.name == "__pycache__":
        return False
    with path.open("rb") as file:
        return is_build_output(path.relative_to(working_tree), file.read(HEAD_BYTES))


def _are_settings(files: Sequence[Path]) -> bool:
    """A database is no setting: it may already have the new schema."""
    is_small = len(files) <= _MAX_SETTINGS_FILES and sum(file.stat().st_size for file in files) <= _MAX_SETTINGS_BYTES
    return bool(files) and is_small and not any(file.suffix.lower() in DATA_SUFFIXES for file in files)
