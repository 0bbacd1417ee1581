"""Gives containers copies of their bind mounts, secrets and configs. The engine may not share the client's files."""

from __future__ import annotations

import collections
import dataclasses
import io
import os
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.mounts import DATA_SUFFIXES, Mount, Origin, adds_nothing, find_mount, payload_problem
from pytest_swarm.cluster.compose.translation import BadStack, Body, note
from pytest_swarm.stack.changes import binds_of

SHARED_FOLDER = "/.swarm-rollout"
"""Where containers find the volumes of single data files, and where the relay fills all volumes."""
_SOCKET_FOLDERS = ("/run", "/var/run", "/", "/var")


@dataclasses.dataclass(frozen=True)
class File:
    """A file in a container: its content, or a link."""

    path: str
    content: bytes = dataclasses.field(default=b"", repr=False)
    mode: int = 0o444
    owner: tuple[int, int] = (0, 0)
    link: str = ""


class SeparateCopy(NamedTuple):
    """One version's own copy of a writable mount."""

    in_relay: str
    source: Path
    name: str


class Files:
    """Plans the mounts of both versions. Versions share the copy of a path, unless the release changes its content."""

    def __init__(self, old_folder: Path) -> None:
        self._old_folder = old_folder
        self._volumes: dict[Path, tuple[str, Mount]] = {}
        self._separate: dict[Path, str] = {}
        self._notes: dict[str, list[str]] = collections.defaultdict(list)

    @property
    def notes(self) -> list[str]:
        return [line for template, paths in self._notes.items() for line in note(template, list(dict.fromkeys(paths)))]

    @property
    def separate(self) -> list[SeparateCopy]:
        return [
            SeparateCopy(f"{SHARED_FOLDER}/{volume}", path.parent if mount.is_file else path, self._separate[path])
            for path, (volume, mount) in self._volumes.items()
            if path in self._separate
        ]

    def of_service(self, name: str, body: Mapping[str, Any], merged: Merged) -> tuple[list[Body], list[File]]:
        """Return a service's volumes and files. Raises BadStack."""
        volumes = []
        files = [*_payloads("secrets", body, merged), *_payloads("configs", body, merged)]
        targets = [*(file.path for file in files), *(volume["target"] for volume in body.get("volumes") or ())]
        for entry in body.get("volumes") or ():
            if entry["type"] != "bind":
                volumes.append(entry)
            elif mount := self._find(name, entry, merged.folder):
                target = entry["target"]
                is_writable = not entry.get("read_only")
                is_data = mount.origin is Origin.EMPTY_FILE or mount.path.suffix.lower() in DATA_SUFFIXES
                if mount.is_file and not (is_data and is_writable):
                    files.append(_copy_of(mount, target))
                    continue
                volume = self._volumes.setdefault(mount.path, (f"bind-{len(self._volumes)}", mount))[0]
                if mount.is_file:  # a volume is a folder
                    files.append(File(target, link=f"{SHARED_FOLDER}/{volume}/{mount.path.name}"))
                target = f"{SHARED_FOLDER}/{volume}" if mount.is_file else target
                # The engine can create neither a file nor a mount point in a read-only volume.
                is_parent = any(other.startswith(f"{target.rstrip('/')}/") for other in targets if other != target)
                volumes.append(_volume(volume, target) | ({} if is_writable or is_parent else {"read_only": True}))
        return volumes, files

    def volumes(self) -> list[Body]:
        """Return the mounts of the container that fills the volumes."""
        return [_volume(name, f"{SHARED_FOLDER}/{name}") for name, _ in self._volumes.values()]

    def archive(self) -> bytes:
        """Return the volumes' content, to extract in that container; empty if there is none. Raises BadStack."""
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for name, mount in self._volumes.values():
                folder = f"{SHARED_FOLDER}/{name}".lstrip("/")
                if mount.is_file or mount.origin is not Origin.COPY:
                    # The service's user is not known.
                    _add(archive, File(folder, mode=0o777), tarfile.DIRTYPE)
                if mount.is_file:
                    _add(archive, dataclasses.replace(_copy_of(mount, f"{folder}/{mount.path.name}"), mode=0o666))
                elif mount.origin is Origin.COPY:
                    try:
                        archive.add(os.path.realpath(mount.path), folder)
                    except OSError as error:
                        raise BadStack(f"{error.filename or mount.path} cannot be copied: {error.strerror}") from None
        return buffer.getvalue() if self._volumes else b""

    def _find(self, service: str, entry: Mapping[str, Any], folder: Path) -> Mount | None:
        """Return None for a mount that is left out."""
        path = Path(os.path.normpath(entry["source"]))
        if folder != self._old_folder:
            old = Path(os.path.normpath(self._old_folder / os.path.relpath(path, folder)))
            is_used = old in self._volumes or os.path.isfile(old)
            # A data folder is empty in one of two checkouts.
            is_data = old in self._volumes and not entry.get("read_only") and adds_nothing(old, path)
            path = old if is_used and (is_data or adds_nothing(path, old)) else path
            if path != old and old in self._volumes and not entry.get("read_only"):
                self._separate |= dict.fromkeys([old, path], f"{entry['target']} of {service}")
                self._notes["changed, so the versions do not share what they write to: {}"].append(entry["target"])
        mount = find_mount(str(path), entry["target"])
        if mount.origin in (Origin.NODE, Origin.NO_DEVICE) or _is_socket(path):
            self._notes["these paths of the machine are not mounted: {}"].append(str(path))
            return None
        if mount.origin is Origin.EMPTY_FOLDER:
            self._notes["these mounts start empty: {}"].append(entry["target"])
        if mount.origin is Origin.MISSING and (entry.get("read_only") or not os.path.isdir(path)):
            raise BadStack(f"a volume of service {service}: {mount.problem}")
        if mount.origin is Origin.MISSING:
            self._notes["too large or unreadable, so replaced by an empty folder: {}"].append(str(path))
            return Mount(path, Origin.EMPTY_FOLDER)
        return mount


def mounted_sockets(body: Body) -> list[Path]:
    return list(filter(_is_socket, (Path(os.path.normpath(bind["source"])) for bind in binds_of(body))))


def unavailable_files(name: str, body: Body, merged: Merged, old_folder: Path) -> Iterator[str]:
    """Yield a message for each secret, config and mounted file that cannot be copied."""
    remedy = f"supply it, or pass --without {name}"
    payloads = [(kind, entry["source"]) for kind in ("secrets", "configs") for entry in body.get(kind) or ()]
    for kind, key in payloads:
        declared = (merged.configuration.get(kind) or {}).get(key) or {}
        if "content" not in declared and "file" not in declared:
            yield f"the {kind[:-1]} {key} is external: give it a `file` in a second Compose file"
        elif "content" not in declared and (problem := payload_problem(Path(declared["file"]))):
            yield f"the {kind[:-1]} {key}: {problem}: {remedy}"
    for bind in binds_of(body):
        # A second checkout uses the first one's file if its own is missing.
        paths = bind["source"], old_folder / os.path.relpath(bind["source"], merged.folder)
        if not any(map(os.path.exists, paths)) and (problem := find_mount(bind["source"], bind["target"]).problem):
            yield f"a volume of service {name}: {problem}: {remedy}"


def _is_socket(path: Path) -> bool:
    return path.suffix == ".sock" or (os.path.exists(path) and path.is_socket()) or str(path) in _SOCKET_FOLDERS


def place_in_volume(file: File, mounts: Iterable[Body]) -> tuple[str, str] | None:
    """Return the volume among a container's `mounts` that holds the file, and its path there."""
    path = PurePosixPath(file.path)
    above = (mount for mount in mounts if path.is_relative_to(mount["Destination"]))
    mount = max(above, key=lambda mount: len(mount["Destination"]), default={})
    return (mount["Name"], str(path.relative_to(mount["Destination"]))) if mount.get("Name") else None


def archive_of(files: Iterable[File]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for file in files:
            _add(archive, file, tarfile.SYMTYPE if file.link else tarfile.REGTYPE)
    return buffer.getvalue()


def _add(archive: tarfile.TarFile, file: File, kind: bytes = tarfile.REGTYPE) -> None:
    entry = tarfile.TarInfo(file.path.lstrip("/"))
    entry.type = kind
    entry.mode = file.mode
    entry.size = len(file.content)
    entry.linkname = file.link
    entry.uid, entry.gid = file.owner
    archive.addfile(entry, io.BytesIO(file.content))


def _volume(name: str, target: str) -> Body:
    return {"type": "volume", "source": name, "target": target, "volume": {"nocopy": True}}


def _copy_of(mount: Mount, target: str) -> File:
    if mount.origin is not Origin.COPY:
        return File(target)
    # The owner's ID means nothing on another machine, so anyone may read the copy.
    return File(target, mount.path.read_bytes(), 0o755 if os.access(mount.path, os.X_OK) else 0o644)


def _payloads(kind: str, body: Mapping[str, Any], merged: Merged) -> list[File]:
    files = []
    for entry in body.get(kind) or ():
        name = entry["source"]
        declared = merged.configuration[kind][name]
        content = str(declared["content"]).encode() if "content" in declared else Path(declared["file"]).read_bytes()
        target = PurePosixPath("/run/secrets" if kind == "secrets" else "/", entry.get("target") or name)
        mode = entry.get("mode", 0o444)
        owner = (int(entry.get("uid") or 0), int(entry.get("gid") or 0))
        files.append(File(str(target), content, mode if isinstance(mode, int) else int(mode, 8), owner))
    return files
