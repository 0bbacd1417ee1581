"""Replaces mounts with private volumes: empty ones, or copies from a snapshot."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Collection, Iterable, Iterator

from pytest_swarm.checks.release.stages.swarm.snapshot import Snapshot
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service_spec import Spec, mounts_of
from pytest_swarm.cluster.services.submission import api_errors

_ADOPT = '[ ! -d "$1" ] || { chown "$(stat -Lc %u:%g "$1")" "$2" && chmod "$(stat -Lc %a "$1")" "$2"; }'


class PrivateVolumes:
    """The volumes have the stack's label, and go with it. Raises the engine's errors."""

    def __init__(self, cluster: Cluster, prefix: str, empty: Collection[str], copied: Iterable[str]) -> None:
        """`empty` and `copied` are the sources of mounts."""
        self._nodes = [node for node in cluster.nodes if not node.is_down]
        self._names = {source: f"{prefix}-{number}" for number, source in enumerate(dict.fromkeys([*empty, *copied]))}
        self._empty = empty
        self._files: dict[str, str] = {}
        """The copy of each mount that is a single file."""
        self._filled: list[tuple[Node, str]] = []

    def restore(self, snapshot: Snapshot) -> None:
        for source, node, folder in self._folders(source for source in self._names if source not in self._empty):
            self._filled.append((node, folder))
            if file := snapshot.restore(node, source, folder):
                self._files[source] = file

    def adopt_owners(self) -> None:
        """Give each empty volume that replaces a bind mount that folder's owner and mode."""
        for source, node, folder in self._folders(source for source in self._empty if source.startswith("/")):
            node.run_command(["sh", "-c", _ADOPT, "sh", source, folder])

    def mounts_for(self, spec: Spec) -> Iterator[Spec]:
        for mount in mounts_of(spec):
            source = mount.get("Source") or ""
            kept = {"Target": mount["Target"], "ReadOnly": bool(mount.get("ReadOnly"))}
            # A driver's options may name the stack's own folder.
            options = {"Labels": STACK_LABELS, "NoCopy": bool((mount.get("VolumeOptions") or {}).get("NoCopy"))}
            if source in self._files:
                yield {"Type": "bind", "Source": self._files[source], **kept}
            elif source in self._names:
                yield {"Type": "volume", "Source": self._names[source], "VolumeOptions": options, **kept}
            else:
                yield mount

    def close(self) -> None:
        """Free the disk at once."""
        while self._filled:
            node, folder = self._filled.pop()
            with contextlib.suppress(*api_errors(RuntimeError)):  # a store that is still stopping may add a file
                node.run_command(["find", folder, "-mindepth", "1", "-delete"])

    def _folders(self, sources: Iterable[str]) -> Iterator[tuple[str, Node, str]]:
        for source, node in itertools.product(sources, self._nodes):
            volume = node.client.api.create_volume(self._names[source], labels=dict(STACK_LABELS))
            yield source, node, volume["Mountpoint"]
