"""Describes a release from a git ref for the reports: its commits and its changed files."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.commits import ChangedFiles, Commit, Commits
from pytest_swarm.stack.file_kinds import may_be_released
from pytest_swarm.stack.git import commit_of, git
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


def _read_commit(repository: Path, commit: str) -> Commit:
    subject = git(repository, "log", "-1", "--no-show-signature", "--format=%s", commit, "--")
    return Commit(commit, textwrap.shorten(printable(subject), _SUBJECT_WIDTH, placeholder=" ..."))


def _has_uncommitted_changes(repository: Path) -> bool:
    """An untracked file counts if the new version's export has it."""
    environment = {**os.environ, "GIT_OPTIONAL_LOCKS": "0"}  # or else `status` rewrites the user's index
    options = ["--porcelain", "--untracked-files=no", "--no-renames"]
    modified = git(repository, "status", *options, environment=environment)
    return bool(modified or without_by_products(listed_files(repository, "--others")))
