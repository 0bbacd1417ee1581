"""What services, faults and watches need of their swarm."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.node import Node

if TYPE_CHECKING:
    import docker


class SwarmNode(Protocol):
    """A node of any swarm."""

    @property
    def name(self) -> str:
        """Its name in the swarm."""

    @property
    def address(self) -> str:
        """Where clients reach it."""

    @property
    def is_down(self) -> bool:
        """Whether its engine's API is out of reach."""

    @property
    def client(self) -> docker.DockerClient:
        """A docker-py client of its engine's API."""


class SwarmAccess(Protocol):
    """Any swarm that runs; `Swarm` is what there is."""

    engine: Engine
    operations: list[Operation]
    """What was done to it, for the phases of a load."""
    confidential: set[str]
    """Values that the user supplied, which messages and archives mask."""

    @property
    def api(self) -> Any:
        """The low-level docker-py client of a manager."""

    @property
    def nodes(self) -> Sequence[SwarmNode]:
        """Its nodes."""

    def node_ids(self) -> dict[str, str]:
        """Ask for the swarm's own ids of the nodes, by their names."""

    def forget(self, service: object) -> None:
        """Drop a service that was removed from the swarm's own list."""


class ClusterAccess(SwarmAccess, Protocol):
    """A cluster of the tests' own; `Cluster` is the one there is."""

    managers: int

    @property
    def nodes(self) -> tuple[Node, ...]:
        """Its nodes, managers first."""

    @property
    def leader(self) -> Node:
        """The manager that leads now."""

    def node(self, name: str | Node) -> Node:
        """Return a node by its name."""

    def wait_ready(self, timeout: float = 60.0) -> None:
        """Wait until all nodes are Ready and all managers reachable."""
