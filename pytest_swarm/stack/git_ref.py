"""Provides a project as it is at a git ref, in a temporary folder. The repository is only read."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.host.folders import staging_folder
from pytest_swarm.host.ownership import Owner
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.program import run_program
from pytest_swarm.stack.builds import built_images
from pytest_swarm.stack.compose_files import find_file, resolve
from pytest_swarm.stack.hooks import owner_of
from pytest_swarm.stack.mounts import DATA_SUFFIXES
from pytest_swarm.stack.translation import BadStack

if TYPE_CHECKING:
    import docker

_GIT_SECONDS = 300
_MAX_SETTINGS_BYTES = 1_000_000
_ENVIRONMENTS = (".venv", "venv", "node_modules")
"""Ignored folders that the tests of any version need."""


@dataclasses.dataclass(frozen=True)
class Checkout:
    """The files of `ref`, whose `root` stands for that of the `working_tree`."""

    ref: str
    root: Path
    working_tree: Path
    ignored: Sequence[str]

    def path_of(self, path: Path) -> Path:
        """Return the counterpart of a path. One outside the repository is its own."""
        real = Path(os.path.realpath(path.absolute().parent), path.absolute().name)
        return self.root / real.relative_to(self.working_tree) if real.is_relative_to(self.working_tree) else path

    def compose_files(self, files: Sequence[Path]) -> list[Path]:
        """A later file that the ref lacks, such as one for this check, applies to both versions. Raises BadStack."""
        if not self.path_of(files[0]).is_file():
            raise BadStack(f"{self.ref} has no {files[0].name}: commit it there, or name the old version with --to")
        return [old if (old := self.path_of(each)).is_file() else each for each in files]

    def link_environments(self) -> None:
        """Call this after the builds, whose contexts must not have the links."""
        for name in (each.rstrip("/") for each in self.ignored):
            if Path(name).name in _ENVIRONMENTS and (self.root / name).parent.is_dir():
                with contextlib.suppress(FileExistsError):
                    (self.root / name).symlink_to(self.working_tree / name)

    def override(self, name: str, images: Mapping[str, str]) -> Path:
        """Write a Compose file that replaces these services' builds by images."""
        lines = [f"  {json.dumps(each)}: {{image: {json.dumps(images[each])}, build: !reset null}}" for each in images]
        path = self.root.parent / f"{name}.yml"
        path.write_text("\n".join(["services:" if lines else "services: {}", *lines, ""]), encoding="utf-8")
        return path


@contextlib.contextmanager
def checked_out(ref: str, folder: Path) -> Iterator[Checkout]:
    """`folder` is in the repository. Raises BadStack."""
    top = Path(os.path.realpath(_git(folder, "rev-parse", "--show-toplevel").strip()))
    try:
        commit = _git(top, "rev-parse", "--verify", "--end-of-options", f"{ref}^{{commit}}").strip()
    except BadStack:
        is_shallow = _git(top, "rev-parse", "--is-shallow-repository").strip() == "true"
        raise BadStack(missing_ref_message(ref, is_shallow=is_shallow)) from None
    with staging_folder(Owner.current()) as parent:
        # Compose names the project after the folder.
        root = parent / "checkout" / (top.name or "project")
        root.mkdir(parents=True)
        _export(top, commit, root, parent / "index")
        ignored = _git(top, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory").split("\0")
        for name in filter(None, ignored):
            _copy_settings(top / name, root / name)
        yield Checkout(ref, root, top, ignored)


@contextlib.contextmanager
def versions_from(
    ref: str,
    paths: Sequence[Path],
    client: docker.DockerClient,
    environment: Mapping[str, str] | None,
    progress: Callable[[str], None],
) -> Iterator[tuple[Checkout, list[Path], list[Path]]]:
    """Build both versions, and yield the ref's checkout with the old and the new Compose files. Raises BadStack."""

    def built(files: list[Path], name: str) -> list[Path]:
        merged = resolve(files, progress)
        declared = set(merged.configuration["services"])
        images = built_images(merged, declared, client, environment, progress)
        # The steps of pre_start are no services of the file, and inherit the image.
        return [*files, checkout.override(name, {each: images[each] for each in images if owner_of(each) == each})]

    files = [find_file(each) for each in paths]
    with checked_out(ref, files[0].parent) as checkout:
        old, new = built(checkout.compose_files(files), "old"), built(files, "new")
        checkout.link_environments()
        yield checkout, old, new


def missing_ref_message(ref: str, *, is_shallow: bool) -> str:
    remote, _, branch = ref.partition("/")
    if is_shallow and remote == "origin" and branch and not set(branch) & set("~^"):
        return f"this shallow clone lacks {ref}: run `git fetch --depth=1 origin {branch}:refs/remotes/{ref}`"
    if is_shallow:
        return f"this shallow clone lacks {ref}: run `git fetch --unshallow`"
    return f"git knows no {ref}: correct --from, or fetch it"


def _export(repository: Path, commit: str, root: Path, index: Path) -> None:
    """Write a commit's files, with those of its submodules. `git archive` would leave out some."""
    environment = {**os.environ, "GIT_INDEX_FILE": str(index)}
    _git(repository, "read-tree", commit, environment=environment)
    _git(repository, "checkout-index", "--all", "--force", f"--prefix={root}/", environment=environment)
    for entry in _git(repository, "ls-tree", "-rz", commit).split("\0"):
        details, _, name = entry.partition("\t")
        if details.startswith("160000") and (repository / name / ".git").exists():
            _export(repository / name, details.split()[2], root / name, index)


def _copy_settings(source: Path, target: Path) -> None:
    """Copy a small ignored file, such as `.env`. A database may already have the new schema."""
    with contextlib.suppress(OSError):
        is_settings = source.is_file() and source.suffix.lower() not in DATA_SUFFIXES
        if is_settings and source.stat().st_size <= _MAX_SETTINGS_BYTES and not os.path.lexists(target):
            shutil.copy(source, target)


def _git(folder: Path, *arguments: str, environment: Mapping[str, str] | None = None) -> str:
    try:
        result = run_program(["git", "-C", str(folder), *arguments], _GIT_SECONDS, environment)
    except FileNotFoundError:
        raise BadStack("--from needs git: install it") from None
    except subprocess.TimeoutExpired:
        raise BadStack(f"git {arguments[0]} did not end within {_GIT_SECONDS} s") from None
    if result.returncode:
        raise BadStack(f"--from cannot read the repository at {folder}: {failure_line(result.stderr)}")
    return os.fsdecode(result.stdout)
