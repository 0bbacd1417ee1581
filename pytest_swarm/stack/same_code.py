"""Observes whether a service's new image changes the code that runs."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import re
import tarfile
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import PurePosixPath
from typing import IO, TYPE_CHECKING, Any, NamedTuple

from pytest_swarm.analysis.audits.release.release import SameCode
from pytest_swarm.cluster.images.built_tags import fingerprint
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.stack.file_kinds import HEAD_BYTES, changes_program, is_server_code

if TYPE_CHECKING:
    import docker

_JAVASCRIPT_RUNTIME = re.compile(r"(?<![a-z])(node|nodejs|npm|npx|pnpm|yarn|bun|deno|pm2)(?![a-z])", re.IGNORECASE)
_CHUNK_BYTES = 1 << 20


@dataclasses.dataclass(frozen=True)
class ServiceVersion:
    """What decides which code one version of a service runs."""

    image: str
    settings: object = dataclasses.field(repr=False)
    """Its configuration without the image."""
    mounts: Mapping[str, object] = dataclasses.field(repr=False)
    """By target, a value that is equal for two versions if they share the mount; None for an anonymous volume."""


class _File(NamedTuple):
    path: PurePosixPath
    digest: bytes
    is_code: bool


def same_code(
    api: docker.APIClient,
    labels: Mapping[str, str],
    changes: Mapping[str, tuple[ServiceVersion, ServiceVersion]],
    *,
    with_unchanged: bool = False,
) -> tuple[SameCode, ...]:
    """Return the services whose versions are equal, and the shared mounts that hide changed (or any) code."""
    found = []
    for name, (old, new) in changes.items():
        old_image = api.inspect_image(old.image)
        new_image = api.inspect_image(new.image)
        if fingerprint(old_image) == fingerprint(new_image):
            found += [SameCode(name)] if old.settings == new.settings else []
            continue
        before = _mounts(old, old_image)
        after = _mounts(new, new_image)
        if shared := [target for target, source in after.items() if source and source == before.get(target)]:
            old_files, new_files = (_files_in(api, labels, version, shared) for version in (old, new))
            for target in sorted(shared):
                if _hides(target, after, old_files, new_files):
                    found.append(SameCode(name, str(target)))
                elif with_unchanged and _hides(target, after, set(), new_files):
                    found.append(SameCode(name, str(target), is_changed=False))
    return tuple(found)


def _mounts(version: ServiceVersion, image: Mapping[str, Any]) -> dict[PurePosixPath, object]:
    anonymous = dict.fromkeys((image.get("Config") or {}).get("Volumes") or ())
    return {PurePosixPath(target): source for target, source in {**anonymous, **version.mounts}.items()}


def _hides(target: PurePosixPath, mounts: Iterable[PurePosixPath], old: set[_File], new: set[_File]) -> bool:
    inner = [mount for mount in mounts if target in mount.parents]
    below = (file for file in old | new if file.path.is_relative_to(target))
    own = {file for file in below if not any(map(file.path.is_relative_to, inner))}
    return changes_program((file.path for file in own & (old ^ new)), {file.path for file in own if file.is_code})


def _files_in(
    api: docker.APIClient, labels: Mapping[str, str], version: ServiceVersion, targets: Iterable[PurePosixPath]
) -> set[_File]:
    """Return the image's files below the targets."""
    config = api.inspect_image(version.image).get("Config") or {}
    files = set()
    with _unstarted_container(api, version.image, labels) as container:
        # The official images name their runtime in a variable; distributions install it in /usr/bin.
        is_named = _JAVASCRIPT_RUNTIME.search(str([config.get(key) for key in ("Cmd", "Entrypoint", "Env")]))
        runs_javascript = bool(is_named or list(_files_at(api, container, PurePosixPath("/usr/bin/node"))))
        for path, content in (file for target in targets for file in _files_at(api, container, target)):
            digest = hashlib.sha256(head := content.read(HEAD_BYTES))
            while chunk := content.read(_CHUNK_BYTES):
                digest.update(chunk)
            files.add(_File(path, digest.digest(), is_server_code(path, head, runs_javascript=runs_javascript)))
    return files


@contextlib.contextmanager
def _unstarted_container(api: docker.APIClient, image: str, labels: Mapping[str, str]) -> Iterator[str]:
    """Yield a container that never starts: the Engine API reads files only from containers."""
    with contextlib.ExitStack() as cleanup:
        with defer_interrupts():
            container = api.create_container(image, ["unused"], labels=dict(labels), network_disabled=True)["Id"]
            cleanup.callback(api.remove_container, container, v=True, force=True)
        yield container


def _files_at(api: docker.APIClient, container: str, path: PurePosixPath) -> Iterator[tuple[PurePosixPath, IO[bytes]]]:
    """Yield the regular files at or below a path, which may be a link, or absent."""
    from docker.errors import NotFound

    with contextlib.suppress(NotFound), tempfile.TemporaryFile() as file:
        chunks, status = api.get_archive(container, str(path))
        if link := (status or {}).get("linkTarget"):
            list(chunks)  # releases the connection
            chunks, _ = api.get_archive(container, link)
        file.writelines(chunks)
        file.seek(0)
        with tarfile.open(fileobj=file) as archive:
            for entry in archive:
                if (entry.isfile() or entry.islnk()) and (content := archive.extractfile(entry)):
                    yield path.joinpath(*PurePosixPath(entry.name).parts[1:]), content
