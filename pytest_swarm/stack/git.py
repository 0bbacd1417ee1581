"""Runs git, and finds the commit that `--from` means. The repository is only read."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Container, Mapping
from pathlib import Path
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.commits import SHORT_ID
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.program import run_program

_GIT_SECONDS = 300


class _Refused(BadStack):
    """Git has exited with an error."""


class BaseCommit(NamedTuple):
    """The old version. `note` says why it is not the ref itself, or may not be the right one."""

    commit: str
    name: str
    note: str = ""


def base_of(ref: str, repository: Path) -> BaseCommit:
    """Return the ref, or its merge base if it is no ancestor: the release would undo its commits. Raises BadStack."""
    is_shallow = git(repository, "rev-parse", "--is-shallow-repository").strip() == "true"
    # A clone for CI often has a branch only as that of its remote.
    if not (commit := commit_of(ref, repository) or commit_of(f"origin/{ref}", repository)):
        raise BadStack(_missing_ref_message(ref, is_shallow=is_shallow))
    name = commit[:SHORT_ID] if ref == commit else ref
    # During a merge, the working tree has both histories.
    heads = [found for head in ("HEAD", "MERGE_HEAD") if (found := commit_of(head, repository))]
    base = _answer(repository, "merge-base", commit, *heads)
    if base == commit or (is_shallow and commit in _parents_of_roots(repository)):
        return BaseCommit(commit, name)
    if base:
        note = f"{name} is not an ancestor of HEAD, so the old version is their merge base, {base[:SHORT_ID]}"
        return BaseCommit(base, f"the merge base with {name}", note)
    if is_shallow:
        note = f"this shallow clone has no merge base with {name}, so this may test a downgrade"
        return BaseCommit(commit, name, f"{note}: run `git fetch --unshallow`")
    return BaseCommit(commit, name, f"{name} has no merge base with HEAD, so it is compared as it is")


def commit_of(ref: str, repository: Path) -> str:
    """Return an empty string if the repository lacks the ref."""
    return _answer(repository, "rev-parse", "--verify", "--end-of-options", f"{ref}^{{commit}}")


def _parents_of_roots(repository: Path) -> list[str]:
    """The commits at which a shallow history ends still name their parents, such as the base of a pull request."""
    roots = _answer(repository, "rev-list", "--max-parents=0", "HEAD", "--").split()
    headers = (git(repository, "cat-file", "commit", root).partition("\n\n")[0] for root in roots)
    return [parent for header in headers for parent in re.findall(r"^parent (\w+)$", header, re.MULTILINE)]


def _missing_ref_message(ref: str, *, is_shallow: bool) -> str:
    remote, _, branch = ref.partition("/")
    if is_shallow and remote == "origin" and branch and not set(branch) & set("~^"):
        return f"this shallow clone lacks {ref}: run `git fetch --unshallow origin {branch}:refs/remotes/{ref}`"
    if is_shallow:
        return f"this shallow clone lacks {ref}: run `git fetch --unshallow`"
    return f"git knows no {ref}: correct the ref, or fetch it"


def _answer(repository: Path, *arguments: str) -> str:
    with contextlib.suppress(_Refused):
        return git(repository, *arguments).strip()
    return ""


def git(
    folder: Path, *arguments: str, environment: Mapping[str, str] | None = None, statuses: Container[int] = (0,)
) -> str:
    try:
        result = run_program(["git", "-C", str(folder), *arguments], _GIT_SECONDS, environment)
    except FileNotFoundError:
        raise BadStack("an old version from a ref needs git: install it") from None
    except subprocess.TimeoutExpired:
        raise BadStack(f"git {arguments[0]} did not end within {_GIT_SECONDS} s") from None
    if result.returncode not in statuses:
        raise _Refused(f"git cannot read the repository at {folder}: {failure_line(result.stderr)}")
    return os.fsdecode(result.stdout)
