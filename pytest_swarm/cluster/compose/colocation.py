"""Decides which services of a stack stay on the node of their volumes, and what their file lacks for that. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from pytest_swarm.analysis.volumes import ONE_HOST, VolumePin
from pytest_swarm.cluster.compose.capacity import is_global, nodes_needed, replicas_of
from pytest_swarm.cluster.compose.traefik import on_one_engine
from pytest_swarm.cluster.compose.translation import Body, note
from pytest_swarm.cluster.services.pins import VOLUME_PIN
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.nested import lookup

_SOCKET = "docker.sock"
_SELECTS_A_NODE = re.compile(r"\s*(node\.(?:hostname|id|ip)|(?:node|engine)\.labels\.[\w./-]+)\s*==\s*(.+?)\s*")


class Group(NamedTuple):
    """Services that stay on one node, and the volumes or folders that keep them there."""

    services: list[str]
    sources: list[str]


class Colocation(NamedTuple):
    groups: list[Group]
    spread: tuple[str, ...]
    """The services that should stay on one node, but whose tasks need several."""

    @property
    def machine_of(self) -> dict[str, str]:
        return {name: f"{VOLUME_PIN}{sources[0].strip('/')}" for names, sources in self.groups for name in names}

    @property
    def notes(self) -> list[str]:
        pinned = [f"{_listed(names)} ({', '.join(sources)})" for names, sources in self.groups]
        notes = note("each swarm node has its own volumes, so these are pinned to one node: {}", pinned, "; ")
        risks = note("{} cannot stay on one node, and may miss data on another node", self.spread, " and ")
        return [*map(Detail, notes), *risks]


def colocate_services(services: Mapping[str, Body], folders: Collection[str], updated: Collection[str]) -> Colocation:
    """Find the services that must stay on one node.

    Compose files assume one machine, where other services and the next version see what a service writes to a volume.
    In a swarm, each node has its own volumes. `folders` are the bind mounts that may hold data. An `updated` service
    is pinned even if no other service uses its volumes, unless it has several replicas: those never shared data.
    """
    groups = []
    spread = []
    for members, sources in _sharing_groups(services, folders):
        names = [name for name in services if name in members]
        if len(names) == 1 and (names[0] not in updated or replicas_of(services[names[0]]) > 1):
            continue
        spread += [name for name in names if nodes_needed(services[name], in_update=True) > 1]
        names = [name for name in names if name not in spread]
        if len(names) > 1 or any(name in updated for name in names):
            groups.append(Group(names, sources))
    return Colocation(groups, tuple(spread))


def stateful_services(services: Mapping[str, Body], folders: Collection[str]) -> set[str]:
    """Return the services that use a writable volume, or one of these `folders`."""
    return {name for members, sources in _sharing_groups(services, folders) if sources != [_SOCKET] for name in members}


def undeclared_pins(
    groups: Sequence[Group], services: Mapping[str, Body], shared: Collection[str], folders: Sequence[Path]
) -> Iterator[VolumePin]:
    """Yield the pins that the file's own constraints lack. Every node of a real swarm sees the `shared` volumes.

    A label is taken to mark one node. Paths are shown relative to the project's `folders`.
    """
    for names, sources in groups:
        local = [source for source in sources if source not in shared]
        users = [name for name in names if not _needs_only(services[name], sources, shared)]
        selectors = [_selectors_of(services[name]) for name in users]
        if not (local and users) or set(selectors[0]).intersection(*selectors):
            continue
        constraint = next((selector for own in selectors for selector in own), ONE_HOST)
        lacking = [name for name, own in zip(users, selectors, strict=True) if constraint not in own]
        yield VolumePin(_listed([_shown(source, folders) for source in local]), _listed(lacking), constraint)


def _needs_only(body: Body, sources: Collection[str], shared: Collection[str]) -> bool:
    """Whether the service is in its group only for shared volumes. One that Traefik must see may mount none."""
    mounted = {volume.get("source") for volume in body.get("volumes") or ()}.intersection(sources)
    return bool(mounted) and mounted.issubset(shared)


def _selectors_of(body: Body) -> list[str]:
    matches = map(_SELECTS_A_NODE.fullmatch, lookup(body, "deploy.placement.constraints") or ())
    return [f"{match[1]} == {match[2]}" for match in matches if match]


def _shown(source: str, folders: Sequence[Path]) -> str:
    inside = [folder for folder in folders if source.startswith("/") and Path(source).is_relative_to(folder)]
    return f"./{Path(source).relative_to(inside[0])}".removesuffix("/.") if inside else source


def _listed(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def _sharing_groups(services: Mapping[str, Any], folders: Collection[str]) -> list[tuple[set[str], list[str]]]:
    """Group the services that are connected by writable volumes; return each group with its volumes."""
    users: dict[str, set[str]] = {}
    writable = set()
    for name, body in services.items():
        if is_global(body):
            continue  # a global service sees the volumes of every node
        for volume in body.get("volumes") or ():
            source = str(volume.get("source") or "")
            if source and (volume["type"] == "volume" or source in folders):
                users.setdefault(source, set()).add(name)
                if not volume.get("read_only"):
                    writable.add(source)
    if neighbours := on_one_engine(services):
        users[_SOCKET] = neighbours
        writable.add(_SOCKET)
    groups: list[tuple[set[str], list[str]]] = []
    for source in [volume for volume in users if volume in writable]:
        members = users[source]
        sources = [source]
        for others, volumes in list(groups):
            if others & users[source]:
                groups.remove((others, volumes))
                members = members | others
                sources = volumes + sources
        groups.append((members, sources))
    return groups
