"""Decides, without starting anything, whether two exports of a repository differ in a service."""

from __future__ import annotations

import dataclasses
import hashlib
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.commits import Commits
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.selection import LEFT_OUT, NOT_CHOSEN
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.file_kinds import HEAD_BYTES, is_application_code, may_be_migration
from pytest_swarm.stack.migrations import may_migrate
from pytest_swarm.stack.runner_service import is_runner

_DATABASE_SETUP = "/docker-entrypoint-initdb.d"


class NothingToRelease(BadStack):
    """Both versions have the same services. That is a pass, unless a `doubt` says why a change would not show."""

    def __init__(
        self, subject: str, doubt: Message | str, notes: Sequence[str], commits: Commits | None = None
    ) -> None:
        super().__init__(doubt or "nothing to release: no service has changed")
        self.subject = subject
        self.commits = commits.lines() if commits else ()
        self.doubt = doubt
        self.notes = tuple(filter(None, notes))


@dataclasses.dataclass(frozen=True)
class _State:
    settings: str = dataclasses.field(repr=False)
    files: Mapping[Path, object]


@dataclasses.dataclass(frozen=True)
class BuiltVersion:
    """One version: the root of its export, its Compose model, and the images that were built, by service."""

    root: Path
    merged: Merged
    images: Mapping[str, str]

    @property
    def active(self) -> Mapping[str, Body]:
        return dict(self.merged.model["services"])

    @property
    def services(self) -> Mapping[str, Body]:
        """A migration belongs to a release even if its profile is inactive."""
        dormant = {name: body for name, body in self.merged.all_services.items() if may_migrate(name, body)}
        return {**dormant, **self.active}

    def with_own_code(self) -> set[str]:
        """Return the services that build or mount the repository's code."""
        built = {self.images.get(name) for name, body in self.active.items() if any(map(self._own, _contexts(body)))}
        mounting = {name for name, body in self.active.items() if self._mounts_code(body)}
        return mounting | {name for name, image in self.images.items() if image in built}

    @property
    def released(self) -> list[str]:
        """The active services, except for those that only run tests."""
        return [name for name in self.active if not is_runner(name, self.active, self.active)]

    def dormant_with(self, path: Path) -> dict[str, Body]:
        """Return the services that do not start, and have the file in a build context or mount."""
        bodies = {name: self.merged.all_services[name] for name in self.not_started()}
        return {name: body for name, body in bodies.items() if self._covers(body, self.root / path)}

    def is_left_out(self, path: Path) -> bool:
        """Whether the file belongs to a service that the user has left out. A shared context's migration may not."""
        sources = (source for name in self.released for source in _sources(self.active[name]))
        others = list(filter(None, map(self._own, sources))) if may_be_migration(path) else []
        return any(
            not any(self._covers(body, source) for source in others)
            for body in self.dormant_with(path).values()
            if {LEFT_OUT, NOT_CHOSEN}.intersection(body.get("profiles") or ())
        )

    def not_started(self) -> list[str]:
        """Return the services with the repository's code that are not compared."""
        others = {name: body for name, body in self.merged.all_services.items() if name not in self.services}
        return [name for name, body in others.items() if body.get("build") or self._mounts_code(body)]

    def state_of(self, name: str) -> _State:
        """Return the image, settings and files of a service, wherever its export is."""
        body = dict(self.services.get(name, {}))
        twins = (
            other for other, service in self.active.items() if "build" in body and service.get("build") == body["build"]
        )
        if image := self.images.get(name) or self.images.get(next(twins, "")):
            body |= {"image": image, "build": None}
        payloads = [self._payload(kind, entry) for kind in ("configs", "secrets") for entry in body.get(kind) or ()]
        paths = [*_sources(body), *(payload.get("file", "") for payload in payloads)]
        settings = json.dumps([body, payloads], sort_keys=True)
        return _State(settings.replace(json.dumps(str(self.root.parent))[1:-1], ""), self.contents(paths))

    def contents(self, paths: Sequence[str]) -> dict[Path, object]:
        return {file.relative_to(self.root): _content(file) for file in self._files(paths)}

    def _payload(self, kind: str, entry: Body) -> Body:
        return (self.merged.configuration.get(kind) or {}).get(entry["source"]) or {}

    def _mounts_code(self, body: Body) -> bool:
        paths = [bind["source"] for bind in binds_of(body) if not bind["target"].startswith(_DATABASE_SETUP)]
        paths += [self._payload("configs", config).get("file", "") for config in body.get("configs") or ()]
        files = (file for file in self._files(paths) if not file.is_symlink())
        return any(is_application_code(file.relative_to(self.root), _head(file)) for file in files)

    def _covers(self, body: Body, path: Path) -> bool:
        return any(path.is_relative_to(source) for source in map(self._own, _sources(body)) if source)

    def _own(self, path: str) -> Path | None:
        """Return the part of the export that a path covers. All else, such as a URL, is the same for both versions."""
        real = Path(os.path.realpath(path))
        root = self.root.resolve()
        if real == root.parent:
            return self.root
        return self.root / real.relative_to(root) if os.path.isabs(path) and real.is_relative_to(root) else None

    def _files(self, paths: Sequence[str]) -> Iterator[Path]:
        for path in filter(None, map(self._own, paths)):
            yield from (entry for entry in (path, *path.rglob("*")) if entry.is_symlink() or entry.is_file())


def changed_services(old: BuiltVersion, new: BuiltVersion) -> list[str]:
    return [name for name in sorted({*old.services, *new.services}) if old.state_of(name) != new.state_of(name)]


def changed_files(old: BuiltVersion, new: BuiltVersion) -> list[Path]:
    before, after = (version.contents([str(version.root)]) for version in (old, new))
    return sorted(path for path in before.keys() | after.keys() if before.get(path) != after.get(path))


def with_changed_files(old: BuiltVersion, new: BuiltVersion) -> list[str]:
    return [name for name in new.released if old.state_of(name).files != new.state_of(name).files]


def binds_of(body: Body) -> list[Body]:
    return [volume for volume in body.get("volumes") or () if volume["type"] == "bind"]


def _contexts(body: Body) -> list[str]:
    build = body.get("build") or {}
    return [build.get("context", ""), *(build.get("additional_contexts") or {}).values()]


def _sources(body: Body) -> list[str]:
    return [*(bind["source"] for bind in binds_of(body)), *_contexts(body)]


def _head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(HEAD_BYTES)


def _content(path: Path) -> object:
    if path.is_symlink():
        return path.readlink()
    with path.open("rb") as file:
        return path.stat().st_mode, hashlib.file_digest(file, "sha256").digest()
