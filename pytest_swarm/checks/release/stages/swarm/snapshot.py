"""Copies the files of a stack's stores as they are at one moment, and fills the volumes of its twins with them.

It copies volumes, not formats, so any store works. To its program, the copy looks like a power failure: what it keeps
only in memory is missing.
"""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, containers_of, pause, resume
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec, mounts_of, with_container, with_image
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.stack.client.versions import CopyFailed

_COPIES = 4
"""The snapshot, and the twins that run at once."""
_RESERVE_BYTES = 10**9
TRACES = "/var/lib/swarm-traces"
"""Where traced copies report to their node."""
_OF_THE_SYSTEM = ("/dev", "/proc", "/sys", "/run", "/var/run", "/var/lib/docker", TRACES)
_SIZES = 'volume=$1; shift; df -B1 --output=avail "$volume" | tail -1; du -scB1 "$@" /dev/null 2>/dev/null | tail -1'
_RESTORE = """if [ -d "$1" ]; then cp -aT --reflink=auto "$1" "$2"; elif [ -e "$1" ]; then cp -a "$1" "$2/file" &&
printf "$2/file"; fi"""
# A store may change or delete a file while it is copied. The second copy, of the paused store, corrects that.
_FIRST_COPY = 'cp -aT --reflink=auto "$1" "$2" 2>/dev/null; true'
_SECOND_COPY = """set -e; cp -auT --reflink=auto "$1" "$2"; [ -d "$1" ] || exit 0; cd "$2"
find . -depth -exec sh -c 'for f; do [ -e "$0/$f" ] || [ -L "$0/$f" ] || rm -rf "$f"; done' "$1" {} +"""


class _Original(NamedTuple):
    """A volume or a bind mount on one node."""

    node: Node
    key: str
    """The source in a service's specification. An anonymous volume has its service and its target."""
    path: str


class Snapshot:
    """The caller closes it. The methods raise what `sweep_errors` lists."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._name = f"swarm-snapshot-{secrets.token_hex(3)}"
        self._nodes: list[Node] = []
        """Those that have a volume of that name."""
        self._copies: dict[tuple[str, str], str] = {}
        """The path of each copy, by the name of its node and the key of its original."""
        self._anonymous: dict[str, set[str]] = {}
        """The targets of each store's anonymous volumes."""
        self._images: dict[str, tuple[Node, str]] = {}
        """The files of each store that has no volume."""

    def take(self, services: Mapping[str, Service], stores: Collection[str]) -> None:
        """The services that write are paused, but only while the last changes are copied."""
        originals: list[_Original] = []
        writers: list[WorkerContainer] = []
        without_volume: dict[str, WorkerContainer] = {}
        for name, service in services.items():
            for container in containers_of(self._cluster, [service.id]):
                found = list(self._originals_of(name, service, container, is_store=name in stores))
                originals += found
                writers += [container] if found else []
                if name in stores and not found and container.node.client.api.diff(container.id):
                    without_volume[name] = container
        originals = list(dict.fromkeys(originals))
        self._prepare(originals)
        self._copy(_FIRST_COPY, originals)
        writers += without_volume.values()
        try:
            pause(writers)
            self._copy(_SECOND_COPY, originals)
            for name, (node, key, _) in without_volume.items():
                node.client.api.commit(key, self._name, name, pause=False)
                self._images[name] = node, f"{self._name}:{name}"
        finally:
            resume(writers)

    def completed(self, name: str, spec: Spec) -> Spec:
        """Return the specification of a service with mounts for its anonymous volumes, and with its own files."""
        targets = self._anonymous.get(name, set())
        mounts = [mount for mount in mounts_of(spec) if mount["Target"] not in targets]
        mounts += [{"Type": "volume", "Source": f"{name}:{target}", "Target": target} for target in sorted(targets)]
        spec = with_container(spec, Mounts=mounts)
        return with_image(spec, self._images[name][1]) if name in self._images else spec

    def restore(self, node: Node, source: str, folder: str) -> str:
        """Copy the files of a mount to a folder of a node. If the mount is a single file, return its path there."""
        # A bind mount that only the new version has.
        own = source if source.startswith("/") else ""
        path = self._copies.get((node.name, source), own)
        return node.run_command(["sh", "-c", _RESTORE, "sh", path, folder]) if path else ""

    def close(self) -> None:
        while self._nodes:
            with contextlib.suppress(*api_errors()):  # it has the stack's label
                self._nodes.pop().client.api.remove_volume(self._name)
        while self._images:
            node, image = self._images.popitem()[1]
            with contextlib.suppress(*api_errors()):  # it goes with its node
                node.client.api.remove_image(image, force=True)

    def _originals_of(
        self, name: str, service: Service, container: WorkerContainer, *, is_store: bool
    ) -> Iterator[_Original]:
        declared = {mount["Target"]: mount for mount in mounts_of(service.inspect()["Spec"]) if mount.get("Source")}
        for mount in container.node.client.api.inspect_container(container.id)["Mounts"]:
            target = mount["Destination"]
            if target in declared and is_copied(declared[target]):
                yield _Original(container.node, declared[target]["Source"], mount["Source"])
            elif target not in declared and mount["Type"] == "volume" and is_store:
                self._anonymous.setdefault(name, set()).add(target)
                yield _Original(container.node, f"{name}:{target}", mount["Source"])

    def _prepare(self, originals: Sequence[_Original]) -> None:
        """Choose the paths of the copies. Raises CopyFailed if they would fill the disk, which all nodes share."""
        size = 0
        for node in dict.fromkeys(original.node for original in originals):
            self._nodes.append(node)
            folder = node.client.api.create_volume(self._name, labels=dict(STACK_LABELS))["Mountpoint"]
            own = [original for original in originals if original.node is node]
            self._copies |= {(node.name, original.key): f"{folder}/{number}" for number, original in enumerate(own)}
            sizes = node.run_command(["sh", "-c", _SIZES, "sh", folder, *(original.path for original in own)])
            free, used = map(int, sizes.split()[:2])
            size += used
            if free < (needed := _COPIES * size + _RESERVE_BYTES):
                raise CopyFailed(
                    f"copies of the stack's {size / 1e9:.1f} GB of data need {needed / 1e9:.1f} GB, but only "
                    f"{free / 1e9:.1f} GB are free: make room on Docker's disk, or use less data"
                )

    def _copy(self, script: str, originals: Iterable[_Original]) -> None:
        for node, key, path in originals:
            node.run_command(["sh", "-c", script, "sh", path, self._copies[node.name, key]])


def is_copied(mount: Spec) -> bool:
    """Whether a twin gets a mount of its own. Another service may write to a volume that this one only reads."""
    source = PurePosixPath(mount.get("Source") or "/")
    is_system = source.parent == source or any(map(source.is_relative_to, _OF_THE_SYSTEM))
    return not is_system and (mount["Type"] == "volume" or (mount["Type"] == "bind" and not mount.get("ReadOnly")))
