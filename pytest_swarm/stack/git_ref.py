"""Exports a project at a git ref, and as it is in the working tree, to temporary folders. The repository is only read.

Neither export has the ignored data or build output of the developer's own stack, so they differ only by the release.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import json
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.analysis.audits.release.commits import Commits
from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.cluster.compose.compose_build import NotBuilt
from pytest_swarm.cluster.compose.compose_files import HINT_KEY, Merged, find_file, resolve
from pytest_swarm.cluster.compose.export_view import VIEW_FILE, VIEW_KEY
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.translation import BadStack, Body, note
from pytest_swarm.runtime.host.folders import scratch_folder
from pytest_swarm.runtime.messages import Message, first_few
from pytest_swarm.stack import ignored_files
from pytest_swarm.stack.builds import built_images
from pytest_swarm.stack.changes import (
    BuiltVersion,
    NothingToRelease,
    binds_of,
    changed_files,
    changed_services,
    with_changed_files,
)
from pytest_swarm.stack.discovery import files_in
from pytest_swarm.stack.file_kinds import may_be_migration
from pytest_swarm.stack.git import BaseCommit, base_of, git
from pytest_swarm.stack.git_changes import list_changes, list_sources, read_commits, read_sources
from pytest_swarm.stack.git_export import (
    copy_working_tree,
    export_commit,
    lfs_pointers,
    listed_files,
    with_history,
)
from pytest_swarm.stack.migrations import is_schema_change
from pytest_swarm.stack.release_plan import NoChange, ReleaseRequest
from pytest_swarm.stack.untested_files import untested_files

if TYPE_CHECKING:
    import docker

_BUILT = {"build": None, "pull_policy": None}
"""The keys to remove from a service whose image has been built."""
_NEEDS_HISTORY = re.compile(r"(?<!\w)\.git\b|git (?:repository|describe|rev-parse)|setuptools.scm", re.IGNORECASE)


@dataclasses.dataclass(frozen=True)
class Checkout:
    """An export, whose `root` stands for that of the `working_tree`."""

    root: Path
    working_tree: Path
    base: BaseCommit
    ignored: Sequence[str]
    left_out: Sequence[str] = ()
    """The ignored paths that it lacks because they contain code."""
    commit: str = "HEAD"

    def path_of(self, path: Path) -> Path:
        """Return the counterpart of a path. One outside the repository is its own."""
        real = Path(os.path.realpath(path.absolute().parent), path.absolute().name)
        return self.root / real.relative_to(self.working_tree) if real.is_relative_to(self.working_tree) else path

    def counterpart(self, path: Path) -> Path:
        """As `path_of`, for an absolute path without links, which may be the working tree itself."""
        return self.root / path.relative_to(self.working_tree) if path.is_relative_to(self.working_tree) else path

    def compose_files(self, files: Sequence[Path], *, are_default: bool = False) -> list[Path]:
        """A file that the export lacks, such as one for this check, is taken from the working tree.

        If Compose has found the files, it finds the export's own: a release may add, remove or rename one.
        """
        found = files_in(files[0].parent)
        own = files_in(self.path_of(files[0]).parent)
        if are_default and own and list(files[: len(found)]) == found:
            untracked = [file for file in found[1:] if not (own[1:] or git(file.parent, "ls-files", "--", file.name))]
            return [*own, *untracked, *files[len(found) :]]
        return [path if (path := self.path_of(file)).is_file() else file for file in files]

    def view(self) -> Path:
        """Return the Compose file of this export's `ExportView`."""
        (folder := Path(f"{self.root.parent}-view")).mkdir()
        (link := folder / "link").symlink_to(self.root.parent)
        return _write_override(folder / VIEW_FILE, {VIEW_KEY: [str(self.working_tree), str(link)]})

    def link_environments(self) -> None:
        """Call this after the builds, whose contexts must not have the links."""
        ignored_files.link_environments(self.working_tree, self.ignored, self.root)

    def with_own_paths(self, merged: Merged) -> dict[str, dict[str, object]]:
        """Return the settings that replace paths in the working tree, as `${PWD}` gives them, by service."""
        changes: dict[str, dict[str, object]] = {}
        for name, body in merged.model["services"].items():
            binds = binds_of(body)
            moved = [bind | {"source": self._own(bind["source"])} for bind in binds]
            if owner_of(name) == name and moved != binds:
                changes.setdefault(name, {})["volumes"] = moved
            build = body.get("build") or {}
            paths: dict[str, object] = {**self._moved({key: build.get(key) for key in ("context", "dockerfile")})}
            if contexts := self._moved(build.get("additional_contexts") or {}):
                paths["additional_contexts"] = contexts
            if owner_of(name) == name and paths:
                changes.setdefault(name, {})["build"] = paths
        return changes

    def with_own_payloads(self, declared: Mapping[str, Body] | None) -> dict[str, dict[str, str]]:
        """As `with_own_paths`, for the files of configs or secrets."""
        files = {name: (body or {}).get("file") for name, body in (declared or {}).items()}
        return {name: {"file": file} for name, file in self._moved(files).items()}

    def _moved(self, paths: Mapping[str, str | None]) -> dict[str, str]:
        return {key: self._own(path) for key, path in paths.items() if path and self._own(path) != path}

    def _own(self, path: str) -> str:
        """As `path_of`, but a link may lead back into the working tree too. Other values, such as URLs, stay."""
        if not os.path.isabs(path):
            return path
        real = Path(os.path.realpath(own := self.path_of(Path(path))))
        return str(self.path_of(real) if real.is_relative_to(self.working_tree) else own)


@contextlib.contextmanager
def checked_out(ref: str, folder: Path) -> Iterator[tuple[Checkout, Checkout]]:
    """Yield the ref and the working tree. `folder` is in the repository. Raises BadStack."""
    top = Path(os.path.realpath(git(folder, "rev-parse", "--show-toplevel").strip()))
    base = base_of(ref, top)
    ignored = ignored_files.outermost(listed_files(top, "--others", "--ignored", "--directory"))
    with scratch_folder() as parent:
        # Compose names the project after the folder.
        old, new = (parent / version / (top.name or "project") for version in ("old", "new"))
        for root in (old, new):
            root.mkdir(parents=True)
        export_commit(top, base.commit, old, parent / "index")
        copy_working_tree(top, new)
        # A sparse checkout omits files, which the release does not delete.
        skipped = (entry[2:] for entry in listed_files(top, "-t") if entry.startswith("S "))
        if omitted := [name for name in skipped if not os.path.lexists(top / name)]:
            export_commit(top, "HEAD", parent / "head", parent / "index")
            for name in omitted:
                os.renames(parent / "head" / name, new / name)
        left_out = ignored_files.copy_settings(top, ignored, old, new)
        for root in (old, new):
            with contextlib.suppress(OSError):  # for paths such as ../shared
                for sibling in (sibling for sibling in top.parent.iterdir() if sibling != top):
                    (root.parent / sibling.name).symlink_to(sibling)
        yield Checkout(old, top, base, ignored, left_out, base.commit), Checkout(new, top, base, ignored, left_out)


@dataclasses.dataclass(frozen=True)
class GitVersions:
    """The ref's checkout and its Compose files, and the release of the working tree."""

    checkouts: tuple[Checkout, Checkout]
    old_files: list[Path]
    request: ReleaseRequest
    has_changed: bool
    nothing_to_release: Callable[[], NothingToRelease]
    """Explains a release that replaces no container."""


@contextlib.contextmanager
def releasable(
    building: contextlib.AbstractContextManager[GitVersions],
) -> Iterator[tuple[Checkout, list[Path], ReleaseRequest]]:
    """Enter `built_versions` for a command: this raises NothingToRelease, and tests can run in the ref's checkout."""
    with building as versions:
        request = versions.request
        names_images = request.images or request.updates
        if not (versions.has_changed or names_images or is_schema_change(request.migrate)):
            raise versions.nothing_to_release()
        for checkout in versions.checkouts:  # a mount of both must not differ by the links
            checkout.link_environments()
        try:
            yield versions.checkouts[0], versions.old_files, versions.request
        except NoChange:  # the versions differ only in what the stack leaves out, such as a published port
            if names_images:
                raise
            raise versions.nothing_to_release() from None


@contextlib.contextmanager
def built_versions(
    ref: str,
    paths: Sequence[Path],
    request: ReleaseRequest,
    client: docker.DockerClient,
    environment: Mapping[str, str] | None,
    progress: Callable[[str], None],
    notes: Callable[[str], None],
    vet: Callable[[Sequence[Path]], None] = lambda _: None,
    are_default: bool = False,
    before_builds: Callable[[Merged, Merged], None] = lambda *_: None,
    on_commits: Callable[[Commits], None] = lambda _: None,
) -> Iterator[GitVersions]:
    """Export and build both versions. Raises BadStack. `vet` sees the ref's files, and `before_builds` both versions.

    If the `paths` `are_default`, the user has named none, so each version has those that Compose finds in it.
    """

    def read(checkout: Checkout) -> tuple[list[Path], Merged]:
        own = checkout.compose_files(files, are_default=are_default)
        folder = checkout.root.parents[1]
        own.append(checkout.view())
        merged = resolve(own, progress)
        model = {
            "services": checkout.with_own_paths(merged),
            **{kind: checkout.with_own_payloads(merged.model.get(kind)) for kind in ("configs", "secrets")},
            HINT_KEY: ignored_files.left_out_hint(checkout.left_out),
        }
        if any(model.values()):
            own.append(_write_override(folder / f"{checkout.root.parent.name}-paths.yml", model))
            merged = resolve(own, progress)
        return own, merged

    def built(checkout: Checkout, own: list[Path], merged: Merged) -> tuple[list[Path], BuiltVersion]:
        folder = checkout.root.parents[1]
        build = functools.partial(built_images, merged, merged.configuration["services"], client, environment, progress)
        images = _build_in(checkout, build, merged.hint)
        # The steps of pre_start are no services of the file, and inherit the image.
        changes = {name: {"image": images[name], **_BUILT} for name in images if owner_of(name) == name}
        own.append(_write_override(folder / f"{checkout.root.parent.name}-images.yml", {"services": changes}))
        return own, BuiltVersion(checkout.root, merged, images)

    files = list(map(find_file, paths))
    with checked_out(ref, files[0].parent) as (old, new):
        commits = read_commits(new.working_tree, old.base.commit)
        on_commits(commits)
        of_ref = old.compose_files(files, are_default=are_default)
        borrowed = [file for file in of_ref if old.path_of(file) != file]
        if of_ref[0] in borrowed:
            template = "{ref} has no {file}: commit it there, or use {use.to} instead of {use.from_ref}"
            raise BadStack(Message(template, ref=old.base.name, file=files[0].name))
        if old.base.note:
            notes(old.base.note)
        for file in borrowed:
            notes(f"{old.base.name} has no {file.name}, so that of the working tree applies to both versions")
        if pointers := lfs_pointers(new.working_tree):
            notes(
                f"both versions have only LFS pointers for {first_few(pointers)}: run `git lfs pull` if they are used"
            )
        vet(of_ref)
        old_files, old_merged = read(old)
        new_files, new_merged = read(new)
        before_builds(old_merged, new_merged)
        old_files, before = built(old, old_files, old_merged)
        new_files, after = built(new, new_files, new_merged)
        changed = changed_services(before, after)
        differing = changed_files(before, after)
        names = _names(old.base, commits, before, after, request, differing)
        release = dataclasses.replace(request, to=tuple(new_files), names=names, old_tree=old.counterpart)
        sources = tuple(read_sources(old.root, new.root, differing))
        release = dataclasses.replace(release, changed_sources=sources, source_paths=list_sources(new.root))
        explain = functools.partial(_nothing_to_release, names, new, before, after, changed)
        yield GitVersions((old, new), old_files, release, bool(changed), explain)


def _build_in(checkout: Checkout, build: Callable[[], dict[str, str]], hint: str) -> dict[str, str]:
    """Only a build that fails without `.git` gets one: with `COPY .`, it would make all images differ."""
    try:
        return build()
    except NotBuilt as error:
        failure = error.failure
    if _NEEDS_HISTORY.search(failure):
        try:
            with with_history(checkout.working_tree, checkout.commit, checkout.root):
                return build()
        except NotBuilt as error:
            failure = error.failure
    data = [name for name in checkout.ignored if name not in checkout.left_out and not (checkout.root / name).exists()]
    raise NotBuilt(failure, hint, ignored_files.missed_data_hint(data, failure))


def _names(
    base: BaseCommit,
    commits: Commits,
    before: BuiltVersion,
    after: BuiltVersion,
    request: ReleaseRequest,
    files: Sequence[Path],
) -> VersionNames:
    given = ", ".join(dict.fromkeys([*request.images, *request.updates.values()]))
    old, new = (tuple(sorted(set(version.images.values()))) for version in (before, after))
    name = f"the working tree with {given}" if given else "the working tree"
    return VersionNames(base.name, name, old, new, base.note, commits, list_changes(files) if files else None)


def _nothing_to_release(
    names: VersionNames, new: Checkout, before: BuiltVersion, built: BuiltVersion, changed: Sequence[str]
) -> NothingToRelease:
    own = built.with_own_code()
    doubt: Message | str = ""
    files = changed_files(before, built)
    untested = untested_files(files, before, built, lacks_output=bool(new.left_out))
    if absent := _absent_submodules(new.working_tree, new.base.commit):
        doubt = f"the submodule {absent[0]} has changed, but is not checked out: run `git submodule update --init`"
    elif dormant := [name for name in changed if name in built.services and name not in built.active]:
        doubt = f"only {dormant[0]} has changed, and its profile is inactive: add that to COMPOSE_PROFILES"
    elif changed and (unseen := with_changed_files(before, built)):
        doubt = (
            f"the files that {unseen[0]} mounts have changed, but their folder is too large to copy, or is empty in "
            "one version and so counts as data: copy them in the Dockerfile instead"
        )
    elif not own:
        doubt = Message(
            "no service builds or mounts the repository's code, so a git ref cannot tell what has changed: "
            "add `build:` to the application's service, or name its new image with {use.image}"
        )
        doubt = Message.join("; ", filter(None, [doubt, built.merged.hint]))
    elif untested:
        problem = f"no service that starts has the changes to {first_few(untested)}"
        doubt = Message.join(": ", [problem, _remedy(built, untested)])
    notes = [f"no service that starts has the changes to {first_few(files)}"] if files else []
    notes += note("not tested, because they replace no container: the changes to {}", changed)
    notes += note("not built from the repository, so compared by image name: {}", sorted(built.active.keys() - own))
    notes += note("not compared, because they do not start: {}", built.not_started())
    return NothingToRelease(str(names), doubt, [names.note, *notes, built.merged.hint], names.commits)


def _remedy(built: BuiltVersion, files: Sequence[Path]) -> Message:
    if names := list(built.dormant_with(files[0])):
        template = "start {names} with COMPOSE_PROFILES, or pass {use.without} if that is not released"
        return Message(template, names=" or ".join(names))
    if any(map(may_be_migration, files)):
        return Message(
            "copy or mount migrations into a service, and run them with {use.migrate} or in a one-shot service"
        )
    return Message("copy or mount the application's code into its service, or name its new image with {use.image}")


def _absent_submodules(repository: Path, commit: str) -> list[str]:
    """Return the changed submodules that both exports lack."""
    fields = git(repository, "diff-index", "--cached", "-z", "--ignore-submodules=none", commit, "--").split("\0")
    changed = [name for modes, name in zip(fields[:-1:2], fields[1::2], strict=True) if modes.split()[1] == "160000"]
    return [name for name in changed if not (repository / name / ".git").exists()]


def _write_override(path: Path, model: Mapping[str, object]) -> Path:
    text = json.dumps(model, ensure_ascii=False).replace("$", "$$")
    for key in _BUILT:
        text = text.replace(f'"{key}": null', f'"{key}": !reset null')
    path.write_text(text, encoding="utf-8")
    return path
