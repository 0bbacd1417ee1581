"""Observes the files that containers write outside their volumes. An update deletes them, and no replica has them."""

from __future__ import annotations

import contextlib
import json
import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path, PurePosixPath

from pytest_swarm.checks.release.observers.files import added_files
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer
from pytest_swarm.cluster.services.submission import api_errors
from swarm_loadgen.ids import is_id

_ANONYMOUS = re.compile("[0-9a-f]{64}")
_MAX_FILES = 10_000
_MAX_FOLDERS = 3
_TEMPORARY_SECONDS = 0.5


class ContainerFiles:
    """Finds the files that one version writes between `begin` and `end`, ignoring files from its start."""

    def __init__(self, containers: Mapping[str, Sequence[WorkerContainer]]) -> None:
        self._containers = containers
        self._written: dict[str, str] = {}
        """The service of each path."""
        self._at_start: dict[str, str] = {}

    def begin(self) -> None:
        self._at_start = self._added()

    def end(self) -> None:
        new = [(path, service) for path, service in self._added().items() if path not in self._at_start]
        self._written = dict(new[:_MAX_FILES])

    @property
    def folders(self) -> list[str]:
        return sorted({str(PurePosixPath(path).parent) for path in self._written})

    def folders_beyond(self, old: ContainerFiles) -> dict[str, str]:
        """Return the service of each folder that has got files, and that the `old` version did not use."""
        used = {*old._at_start, *(str(PurePosixPath(path).parent) for path in old._at_start)}
        in_use = set(old.folders)
        parents = set(self.folders)
        files = {path: service for path, service in self._written.items() if path not in parents}
        folders = {str(PurePosixPath(path).parent): service for path, service in files.items()}
        new = [folder for folder in sorted(folders) if folder not in used and not _is_within(folder, in_use)]
        if new:  # a request in flight may have had a temporary file, as for an upload
            time.sleep(_TEMPORARY_SECONDS)
            lasting = {str(PurePosixPath(path).parent) for path in files.keys() & self._added().keys()}
            new = [folder for folder in new if folder in lasting]
        return {folder: folders[folder] for folder in new[:_MAX_FOLDERS]}

    def folder_of(self, url_path: str, logged: Iterable[str]) -> tuple[str, str] | None:
        """Return the service and the folder of a file that this URL's name or id, or a logged error, refers to."""
        url = PurePosixPath(url_path)
        names = {url.stem, *filter(is_id, url.parts)}
        words = {word.strip("'\"`:,()") for line in logged for word in line.split()}
        for path, service in self._written.items():
            file = PurePosixPath(path)
            if file.stem in names or path in words:
                return service, str(file.parent)
        return None

    def _added(self) -> dict[str, str]:
        added: dict[str, str] = {}
        for service, containers in self._containers.items():
            for container in containers:
                # Without the list, a vanished URL is still reported, only without this cause.
                with contextlib.suppress(*api_errors(RuntimeError)):
                    added |= dict.fromkeys(_added_in(container), service)
        return added


def _added_in(container: WorkerContainer) -> list[str]:
    """Return the paths that the image lacks. Each task also gets an empty volume for an image's `VOLUME`."""
    details = container.node.client.api.inspect_container(container.id)
    storage = details["GraphDriver"]["Data"]
    overlays = [(storage["UpperDir"], storage["LowerDir"].split(":"), "/")]
    for mount in details["Mounts"]:
        if _ANONYMOUS.fullmatch(mount.get("Name") or ""):
            overlays.append((mount["Source"], [], mount["Destination"]))
    program = Path(added_files.__file__).read_text("utf-8")
    return list(json.loads(container.node.run_command(["python3", "-ISc", program, json.dumps(overlays)])))


def _is_within(path: str, folders: Collection[str]) -> bool:
    own = PurePosixPath(path)
    return any(str(folder) in folders for folder in (own, *own.parents))
