"""Clusters that outlive the process that made them: find them by their labels, make one, take one up by its name."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.boot import BootPlan, boot, node_names
from pytest_swarm.cluster.cleanup import owning
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.folder import is_in_use, mark_standing, note_images
from pytest_swarm.cluster.node import SOCKET_NAME
from pytest_swarm.host.ownership import DIRECTORY_LABEL, LABEL, REUSE_LABEL, Owner, OwnerState, life_of
from pytest_swarm.images.services import Archive, load_into_all
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker


class NoSuchCluster(ExpectedError):
    """There is no cluster of that name, or the name is taken; the message is one line and says what there is."""


@dataclasses.dataclass(frozen=True)
class ClusterSpec:
    """What a cluster must have in common with what is asked for."""

    name: str
    engine: str
    nodes: int
    managers: int
    image: str

    @property
    def labels(self) -> dict[str, str]:
        """The labels of its network; none if it is no other session's business, and so has no name."""
        return {REUSE_LABEL: json.dumps(dataclasses.asdict(self), sort_keys=True)} if self.name else {}

    def plan(self, host: docker.DockerClient, owner: Owner, directory: Path, **more: Any) -> BootPlan:
        """How to boot one like this. There may be `more` to say: see `BootPlan`."""
        engine, names = engine_named(self.engine), node_names(self.nodes)
        return BootPlan(host, owner, directory, self.image, engine, names, self.managers, self.labels, **more)

    def differences(self, other: ClusterSpec) -> list[str]:
        """What the other one has that this one has not."""
        theirs = dataclasses.asdict(other)
        return [
            f"{field} {theirs[field]} instead of {value}"
            for field, value in dataclasses.asdict(self).items()
            if theirs[field] != value
        ]


@dataclasses.dataclass(frozen=True)
class Found:
    """A cluster as its labels tell of it; `likeness` is None for one that is a single session's own."""

    owner: Owner
    network: Mapping[str, Any]
    likeness: ClusterSpec | None
    containers: tuple[Any, ...]

    @property
    def name(self) -> str:
        """What the command line calls it: its name, or its run's."""
        return self.likeness.name if self.likeness is not None else self.owner.run

    @property
    def directory(self) -> Path:
        """Its folder on this machine."""
        return Path(self.network["Labels"][DIRECTORY_LABEL])

    @property
    def nodes(self) -> dict[str, Any]:
        """Node name -> its container, in the order of their numbers."""
        prefix = self.owner.name_of("n")
        numbers = {container.name.removeprefix(prefix): container for container in self.containers}
        return {f"n{number}": numbers[number] for number in sorted(filter(str.isdigit, numbers), key=int)}

    @property
    def running(self) -> int:
        """How many of its nodes run."""
        return sum(container.status == "running" for container in self.nodes.values())

    @property
    def user(self) -> str:
        """Who uses it now: a process, or nobody."""
        if life_of(self.owner) is OwnerState.ALIVE:
            return f"process {self.owner.process_id}"
        return "a session" if is_in_use(self.directory) else ""

    def socket(self, node: str) -> Path:
        """The node's API on this machine."""
        return self.directory / node / SOCKET_NAME

    def address(self, node: str) -> str:
        """The node's address on the cluster's network; empty while it does not run."""
        networks = self.nodes[node].attrs["NetworkSettings"]["Networks"]
        return str(networks[self.network["Name"]]["IPAddress"])


def spec_of(text: str) -> ClusterSpec | None:
    """Read the label's value; None when it is not one of ours."""
    try:
        return ClusterSpec(**json.loads(text))
    except (ValueError, TypeError):
        return None


def find_all(host: docker.DockerClient) -> list[Found]:
    """Every cluster on this engine, by name."""
    found = []
    for network in host.api.networks(filters={"label": LABEL}):
        labels = network["Labels"]
        owner = Owner.parse(labels.get(LABEL, ""))
        if owner is None or DIRECTORY_LABEL not in labels:
            continue
        containers = host.containers.list(all=True, filters={"label": f"{LABEL}={owner.label}"}, ignore_removed=True)
        likeness = spec_of(labels[REUSE_LABEL]) if REUSE_LABEL in labels else None
        found.append(Found(owner, network, likeness, tuple(containers)))
    return sorted(found, key=lambda each: each.name)


def find(host: docker.DockerClient, name: str) -> Found:
    """The cluster of this name, or of the run of this name. Raises NoSuchCluster."""
    clusters = find_all(host)
    found = [cluster for cluster in clusters if name in (cluster.name, cluster.owner.run)]
    if len(found) == 1:
        return found[0]
    if found:
        runs = " or ".join(cluster.owner.run for cluster in found)
        raise NoSuchCluster(f"there are {len(found)} clusters {name!r}: give the one you mean by its run, {runs}")
    there_are = f"there is {', '.join(cluster.name for cluster in clusters)}" if clusters else "there is none"
    raise NoSuchCluster(f"there is no cluster {name!r}: {there_are}")


def create(
    host: docker.DockerClient, wanted: ClusterSpec, images: Mapping[str, Archive], progress: Progress, *, is_bare: bool
) -> Found:
    """Boot a cluster that stays, with the images in its nodes. What a failed or interrupted boot made is removed.

    Raises NoSuchCluster when the name is taken, DeadlineExceeded, docker.errors.APIError and BadImage.
    """
    if any(cluster.name == wanted.name for cluster in find_all(host)):
        raise NoSuchCluster(f"there is a cluster {wanted.name!r} already: remove it, or choose another name")
    with owning(host, progress, keep=lambda: True) as (owner, directory):
        booted = boot(wanted.plan(host, owner, directory, is_bare=is_bare), progress)
        with contextlib.ExitStack() as clients:
            for node in booted.nodes:
                clients.callback(node.close)
            progress("loading the images into the nodes")
            load_into_all([node.client for node in booted.nodes], images)
        note_images(directory, images)
        mark_standing(directory)
    return find(host, wanted.name)
