"""Describes a release from a git ref for the reports: its commits and its changed files."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.analysis.audits.release.commits import ChangedFiles, Commit, Commits
from pytest_swarm.analysis.tracebacks import SUFFIXES
from pytest_swarm.stack.file_kinds import may_be_released, may_change_services
from pytest_swarm.stack.git import commit_of, git
from pytest_swarm.stack.git_diffs import renames
from pytest_swarm.stack.git_export import listed_files
from pytest_swarm.stack.ignored_files import without_by_products
from swarm_loadgen.masking import printable

_FILES_LISTED = 50
_SUBJECT_WIDTH = 100


def read_commits(repository: Path, old_commit: str) -> Commits:
    """Return the old version's commit and the state of the working tree. Raises BadStack."""
    head = commit_of("HEAD", repository)
    new = _read_commit(repository, head) if head else None
    return Commits(_read_commit(repository, old_commit), new, _has_uncommitted_changes(repository))


def list_changes(paths: Sequence[Path]) -> ChangedFiles:
    """Return the first of the changed files. Documents and tests come last, so that they displace no code."""
    ordered = sorted(paths, key=lambda path: not may_be_released(path))
    return ChangedFiles(len(paths), tuple(printable(path.as_posix()) for path in ordered[:_FILES_LISTED]))


def list_sources(export: Path) -> tuple[str, ...]:
    return tuple(
        printable(path.relative_to(export).as_posix()) for path in export.rglob("*") if path.suffix in SUFFIXES
    )


def read_sources(old: Path, new: Path, paths: Sequence[Path]) -> Iterator[ChangedSource]:
    """Yield the changed code and settings of two exports, without migrations: those run once, outside the services."""
    code = [path for path in paths if may_change_services(path)]
    before = {path: (old / path).read_bytes() for path in code if path.suffix in SUFFIXES and (old / path).is_file()}
    kept = [path for path in code if (new / path).is_file()]
    after = {path: (new / path).read_bytes() for path in kept if path.suffix in SUFFIXES}
    removed = {path: before[path] for path in before.keys() - after.keys()}
    earlier = renames(removed, {path: after[path] for path in after.keys() - before.keys()})
    for path in kept:
        yield ChangedSource(printable(path.as_posix()), before.get(earlier.get(path, path), b""), after.get(path, b""))


def _read_commit(repository: Path, commit: str) -> Commit:
    subject = git(repository, "log", "-1", "--no-show-signature", "--format=%s", commit, "--")
    return Commit(commit, textwrap.shorten(printable(subject), _SUBJECT_WIDTH, placeholder=" ..."))


def _has_uncommitted_changes(repository: Path) -> bool:
    """An untracked file counts if the new version's export has it."""
    environment = {**os.environ, "GIT_OPTIONAL_LOCKS": "0"}  # or else `status` rewrites the user's index
    options = ["--porcelain", "--untracked-files=no", "--no-renames"]
    modified = git(repository, "status", *options, environment=environment)
    return bool(modified or without_by_products(listed_files(repository, "--others")))
