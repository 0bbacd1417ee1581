"""What a verdict knows about a stack's local volumes, of which each node has its own copy. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity

ONE_HOST = "node.hostname == HOST"
"""The constraint to advise. Unlike a label, a host name cannot match a second node."""


class VolumeFinding(FindingKind):
    VOLUME_PINNED = (
        Severity.CAVEAT,
        "the test pinned {services} to the node with the volume {volume}, but the file does not, so a real swarm may "
        'start a task on another node, with an empty volume: add `constraints: ["{constraint}"]` to deploy.placement',
    )


class VolumePin(NamedTuple):
    """A pin that only the test has. The `services` lack the `constraint` for it."""

    volume: str
    services: str
    constraint: str


@dataclasses.dataclass(frozen=True)
class StackVolumes:
    """How the test treats the volumes of a stack differently from a real swarm."""

    pins: tuple[VolumePin, ...] = ()
    shared: frozenset[str] = frozenset()
    """The remote volumes, which are local in the test."""

    def findings(self) -> list[RunFinding]:
        return [VolumeFinding.VOLUME_PINNED(**pin._asdict()) for pin in self.pins]


class VolumeCopy(NamedTuple):
    """A volume on one of the nodes on which a service's tasks have mounted it."""

    node: str
    tasks: tuple[str, ...]
    created: float
    content: str | None
    """A checksum of its files; None if they could not be read."""


@dataclasses.dataclass(frozen=True)
class EmptyVolume:
    """A new volume on `node`, in which the `tasks` lack the files of the older one on `origin`."""

    name: str
    node: str
    origin: str
    tasks: tuple[str, ...]
    is_shared: bool = False
    """Whether it stands in for a remote volume."""


def empty_volumes(name: str, copies: Sequence[VolumeCopy], *, is_shared: bool) -> Iterator[EmptyVolume]:
    """Yield the copies that were created after the first, unless they have the same files, as from the image."""
    by_age = sorted(copies, key=lambda copy: copy.created)
    for copy in by_age[1:]:
        origin = by_age[0]
        if copy.content is None or copy.content != origin.content:
            yield EmptyVolume(name, copy.node, origin.node, copy.tasks, is_shared)
