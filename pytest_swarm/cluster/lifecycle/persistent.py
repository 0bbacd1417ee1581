"""Creates clusters that outlive their process, and finds clusters by their labels."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.engines import engine_on
from pytest_swarm.cluster.images.services import Archive, load_into_all
from pytest_swarm.cluster.lifecycle.boot import BootPlan, boot, node_names
from pytest_swarm.cluster.lifecycle.cleanup import owned_resources
from pytest_swarm.cluster.lifecycle.folder import is_in_use, mark_persistent, record_images
from pytest_swarm.cluster.node import SOCKET_NAME
from pytest_swarm.options import DEFAULT_DOCKER
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_client import API_MOUNT
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL, LABEL, REUSE_LABEL, Owner, OwnerState, owner_state
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker


class NoSuchCluster(ExpectedError):
    """A cluster name is unknown, ambiguous or already taken."""


@dataclasses.dataclass(frozen=True)
class ClusterSpec:
    """The properties that a cluster must match to be reused. A cluster without a name is private to its session."""

    name: str
    engine: str
    nodes: int
    managers: int
    image: str
    docker_version: str = DEFAULT_DOCKER
    host_ports: Sequence[int] = ()

    @property
    def labels(self) -> dict[str, str]:
        """The network labels by which other sessions find the cluster."""
        fields = dataclasses.asdict(self)
        if self.docker_version == DEFAULT_DOCKER:
            del fields["docker_version"]  # earlier releases cannot read a label with this field
        if not self.host_ports:
            del fields["host_ports"]
        return {REUSE_LABEL: json.dumps(fields, sort_keys=True)} if self.name else {}

    def plan(self, host: docker.DockerClient, owner: Owner, directory: Path, **options: Any) -> BootPlan:
        engine = engine_on(self.engine, host, self.image)
        names = node_names(self.nodes)
        options["host_ports"] = self.host_ports
        return BootPlan(host, owner, directory, self.image, engine, names, self.managers, self.labels, **options)

    def differences(self, other: ClusterSpec) -> list[str]:
        ours = dataclasses.asdict(self)
        theirs = dataclasses.asdict(other)
        for fields in (ours, theirs):
            fields["Docker"] = fields.pop("docker_version")
            fields["allowed host ports"] = ",".join(map(str, fields.pop("host_ports"))) or "none"
        if self.docker_version != other.docker_version:
            del ours["image"]  # it differs as a consequence
        return [f"{field} {theirs[field]} instead of {ours[field]}" for field in ours if theirs[field] != ours[field]]


@dataclasses.dataclass(frozen=True)
class ClusterInfo:
    """A cluster as its labels describe it. `spec` is None if the cluster is private to one session."""

    owner: Owner
    network: Mapping[str, Any]
    spec: ClusterSpec | None
    containers: tuple[Any, ...]

    @property
    def name(self) -> str:
        return self.spec.name if self.spec is not None else self.owner.run

    @property
    def directory(self) -> Path:
        return Path(self.network["Labels"][DIRECTORY_LABEL])

    @property
    def nodes(self) -> dict[str, Any]:
        """The containers by node name, in numerical order."""
        prefix = self.owner.name_of("n")
        numbers = {container.name.removeprefix(prefix): container for container in self.containers}
        return {f"n{number}": numbers[number] for number in sorted(filter(str.isdigit, numbers), key=int)}

    @property
    def running(self) -> int:
        return sum(container.status == "running" for container in self.nodes.values())

    @property
    def user(self) -> str:
        """The process or session that uses the cluster, or ""."""
        if owner_state(self.owner) is OwnerState.ALIVE:
            return f"process {self.owner.process_id}"
        return "a session" if is_in_use(self.directory) else ""

    @property
    def image(self) -> str:
        """The ID of the nodes' image."""
        return str(next(iter(self.nodes.values())).attrs["Image"])

    @property
    def has_shared_sockets(self) -> bool:
        """Whether the nodes create their sockets in the cluster's folder, as those of earlier releases do."""
        mounts = (mount for container in self.nodes.values() for mount in container.attrs["Mounts"])
        return any(mount["Destination"] == API_MOUNT and mount["Type"] == "bind" for mount in mounts)

    def socket(self, node: str) -> Path:
        """Return where a session serves a node's API."""
        return self.directory / node / SOCKET_NAME

    def address(self, node: str) -> str:
        """Return the node's address on the cluster's network, or "" while the node is stopped."""
        return str(self.nodes[node].attrs["NetworkSettings"]["Networks"][self.network["Name"]]["IPAddress"])


def spec_of(text: str) -> ClusterSpec | None:
    """Parse the value of the reuse label; None if it is invalid."""
    try:
        return ClusterSpec(**json.loads(text))
    except (ValueError, TypeError):
        return None


def find_all(host: docker.DockerClient) -> list[ClusterInfo]:
    """Return every cluster on this engine, sorted by name."""
    clusters = []
    for network in host.api.networks(filters={"label": LABEL}):
        labels = network["Labels"]
        owner = Owner.parse(labels.get(LABEL, ""))
        if owner is None or DIRECTORY_LABEL not in labels:
            continue
        containers = host.containers.list(all=True, filters={"label": f"{LABEL}={owner.label}"}, ignore_removed=True)
        clusters.append(ClusterInfo(owner, network, spec_of(labels.get(REUSE_LABEL, "")), tuple(containers)))
    return sorted(clusters, key=lambda cluster: cluster.name)


def find(host: docker.DockerClient, name: str) -> ClusterInfo:
    """Return the cluster with this name or run ID. Raises NoSuchCluster."""
    clusters = find_all(host)
    matches = [cluster for cluster in clusters if name in (cluster.name, cluster.owner.run)]
    if len(matches) == 1:
        return matches[0]
    if matches:
        runs = " or ".join(cluster.owner.run for cluster in matches)
        raise NoSuchCluster(f"there are {len(matches)} clusters {name!r}: select one by its run, {runs}")
    available = ", ".join(cluster.name for cluster in clusters) or "none"
    raise NoSuchCluster(f"there is no cluster {name!r}; available: {available}")


def create(
    host: docker.DockerClient, wanted: ClusterSpec, images: Mapping[str, Archive], progress: Progress, *, is_bare: bool
) -> ClusterInfo:
    """Boot a persistent cluster and load the images into its nodes. A failed or interrupted boot is cleaned up.

    Raises NoSuchCluster if the name is taken, DeadlineExceeded, docker.errors.APIError and BadImage.
    """
    if any(cluster.name == wanted.name for cluster in find_all(host)):
        raise NoSuchCluster(f"there is a cluster {wanted.name!r} already: remove it, or choose another name")
    with owned_resources(host, progress, keep=lambda: True) as (owner, directory):
        booted = boot(wanted.plan(host, owner, directory, is_bare=is_bare), progress)
        with contextlib.closing(booted):
            progress("loading the images into the nodes")
            load_into_all([node.client for node in booted.nodes], images)
        record_images(directory, images)
        mark_persistent(directory)
    return find(host, wanted.name)
