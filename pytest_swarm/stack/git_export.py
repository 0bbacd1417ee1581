"""Writes the files of a commit, or of the working tree, to a folder. The repository is only read."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.stack import ignored_files
from pytest_swarm.stack.git import commit_of, git

_LFS_FILES = ":(attr:filter=lfs)"
_LFS_POINTER = b"version https://git-lfs."
_NAMES_PER_CALL = 500


def export_commit(repository: Path, commit: str, root: Path, index: Path) -> None:
    """Write a commit's files, with those of its submodules. `git archive` would leave out some."""
    environment = {**os.environ, "GIT_INDEX_FILE": str(index)}
    _fetch_missing_files(repository, commit)
    git(repository, "read-tree", commit, environment=environment)
    _write_files(repository, root, environment)
    for entry in git(repository, "ls-tree", "-rz", commit).split("\0"):
        details, _, name = entry.partition("\t")
        if details.startswith("160000") and (repository / name / ".git").exists():
            if not commit_of(pinned := details.split()[2], repository / name):
                fetch = f"git -C {shlex.quote(os.path.relpath(repository / name))} fetch origin {pinned}"
                raise BadStack(f"the submodule {name} lacks the commit of the old version: run `{fetch}`")
            export_commit(repository / name, pinned, root / name, index)


def copy_working_tree(repository: Path, root: Path) -> None:
    untracked = ignored_files.without_by_products(listed_files(repository, "--others"))
    for name in [*listed_files(repository, "--cached"), *untracked]:
        source = repository / name
        target = root / name
        if (source / ".git").exists():
            copy_working_tree(source, target)
        elif source.is_symlink() or source.is_file():  # a tracked file may have been deleted
            target.parent.mkdir(parents=True, exist_ok=True)
            if not source.is_symlink():  # other permissions than git's would make an unchanged image differ
                target.touch(0o777 if source.stat().st_mode & stat.S_IXUSR else 0o666)
            shutil.copyfile(source, target, follow_symlinks=False)


def listed_files(repository: Path, *options: str) -> list[str]:
    names = git(repository, "ls-files", "-z", "--exclude-standard", *options).split("\0")
    return list(dict.fromkeys(name.rstrip("/") for name in names if name))


def lfs_pointers(repository: Path) -> list[str]:
    """Return the files of Git LFS whose content the working tree lacks, as is the default in CI."""
    return [name for name in listed_files(repository, _LFS_FILES) if _is_pointer(repository / name)]


@contextlib.contextmanager
def with_history(repository: Path, commit: str, root: Path) -> Iterator[None]:
    """Give an export a `.git` at this commit, with its tags, for the length of the block."""
    # In a hook of git, these name the user's own repository and index.
    inherited = git(repository, "rev-parse", "--local-env-vars").split()
    environment = {name: value for name, value in os.environ.items() if name not in inherited}
    pinned = commit_of(commit, repository)
    try:
        git(root, "init", "--template=", environment=environment)
        options = ["--update-shallow", "--tags", "--no-auto-gc", "--no-recurse-submodules"]
        git(root, "fetch", *options, str(repository), pinned, environment=environment)
        git(root, "reset", "--quiet", pinned, environment=environment)
        yield
    finally:
        shutil.rmtree(root / ".git", ignore_errors=True)


def _fetch_missing_files(repository: Path, commit: str) -> None:
    """In a partial clone, `checkout-index` would fetch them one by one. A diff fetches them at once."""
    if git(repository, "rev-list", "--objects", "--no-walk", "--quiet", "--missing=print", commit, "--"):
        empty_tree = git(repository, "hash-object", "-t", "tree", os.devnull).strip()
        git(repository, "diff-tree", "-r", "--shortstat", empty_tree, commit, "--")


def _write_files(repository: Path, root: Path, environment: dict[str, str]) -> None:
    """A file that is only an LFS pointer in the working tree stays one, or else the versions would differ by it."""
    command = ["checkout-index", "--force", f"--prefix={root}/"]
    pointers = lfs_pointers(repository)
    git(repository, *command, "--all", environment=environment | ({"GIT_LFS_SKIP_SMUDGE": "1"} if pointers else {}))
    others = set(listed_files(repository, _LFS_FILES)).difference(pointers) if pointers else ()
    whole = [name for name in others if (repository / name).is_file() and _is_pointer(root / name)]
    for start in range(0, len(whole), _NAMES_PER_CALL):
        git(repository, *command, "--", *whole[start : start + _NAMES_PER_CALL], environment=environment)


def _is_pointer(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(len(_LFS_POINTER)) == _LFS_POINTER
