"""The narrow Protocols that the HTTP layer needs from other components. `daemon.py` passes the implementations.

`tests/fakes/cluster_backend.py` has fakes.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from enum import StrEnum
from typing import Any, Protocol

from aiohttp import web
from msgspec import Struct, field

from orchestrator.interfaces import SecretVault
from orchestrator.model.cluster import ClusterSpec, RootRotation
from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import Availability
from orchestrator.model.resolver_settings import ResolverSettings
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.state.actions import Action
from orchestrator.state.cluster_state import ClusterState

ENGINE_TIMEOUT_S = 30.0
"""Timeout for calls that change only the engine's metadata."""


class LocalNodeState(StrEnum):
    """This node's swarm membership state, with Docker's names."""

    INACTIVE = "inactive"
    PENDING = "pending"
    ACTIVE = "active"
    ERROR = "error"
    LOCKED = "locked"


class LocalNode(Struct, frozen=True):
    """This node's local view of its membership."""

    state: LocalNodeState = LocalNodeState.INACTIVE
    node_id: str = ""
    address: str = ""
    is_manager: bool = False
    error: str = ""
    managers: tuple[tuple[str, str], ...] = ()
    """(node id, "address:port") of the managers that this node knows."""


class Addresses(Struct, frozen=True, kw_only=True):
    """A node's addresses as the user entered them: "0.0.0.0:2377", "eth0", or "" for the default."""

    listen: str
    advertise: str = ""
    data_path_address: str = ""


class InitOptions(Struct, frozen=True, kw_only=True):
    """The options for a new cluster. A port or size of 0, and an empty pool list, select the default."""

    addresses: Addresses
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    availability: Availability = Availability.ACTIVE
    data_path_port: int = 0
    default_address_pools: tuple[str, ...] = ()
    subnet_size: int = 0
    force_new_cluster: bool = False


class JoinOptions(Struct, frozen=True, kw_only=True):
    """The options for joining a cluster."""

    addresses: Addresses
    remote_managers: tuple[str, ...]
    """The managers to contact, as "address" or "address:port"."""
    token: str
    availability: Availability = Availability.ACTIVE


class Lifecycle(Protocol):
    """Initializes, joins and leaves a cluster."""

    @property
    def local(self) -> LocalNode:
        """This node's current membership."""
        ...

    @property
    def network_configuration(self) -> NetworkConfiguration:
        """The latest network configuration from the managers; empty outside of a cluster."""
        ...

    @property
    def raft_status(self) -> ConsensusStatus | None:
        """This node's Raft status; None if it is not a manager."""
        ...

    async def init(self, options: InitOptions) -> str:
        """Initialize a cluster and return this node's id. Raises `InvalidArgument` for a non-local address."""
        ...

    async def join(self, options: JoinOptions) -> None:
        """Join a cluster through one of the remote managers. Raises a `ClusterError` with the reason if rejected."""
        ...

    async def leave(self) -> None:
        """Leave the cluster. The caller has checked that a manager is allowed to leave."""
        ...

    async def unlock(self, key: str) -> None:
        """Decrypt the node's keys with the unlock key, and start the node.

        Raises `InvalidArgument` for a malformed key, `WrongKey` for a wrong one, and the errors of `init`.
        """
        ...


class ClusterBackend(Protocol):
    """A manager's interface to the cluster."""

    @property
    def state(self) -> ClusterState:
        """This manager's replica of the state. Callers must not modify it."""
        ...

    @property
    def is_leader(self) -> bool:
        """Whether this manager is the leader, and so handles requests instead of forwarding them."""
        ...

    @property
    def has_recent_quorum(self) -> bool:
        """Whether this manager is the leader and its followers recently confirmed that. The result may be stale."""
        ...

    @property
    def leader_node_id(self) -> str | None:
        """The leader's node id, if known."""
        ...

    @property
    def node_subnets(self) -> frozenset[str]:
        """The subnets of the nodes' interfaces that the leader knows. Overlay networks should not overlap them."""
        ...

    @property
    def vault(self) -> SecretVault:
        """Encrypts and decrypts secrets."""
        ...

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for state and leader changes, which are coalesced. Returns a function that
        unsubscribes."""
        ...

    async def confirm_leadership(self, *, follower_reads: bool = False) -> bool:
        """Return whether this manager is the leader. If so, `state` includes every write acknowledged before the call.

        With `follower_reads`, that guarantee also holds on a follower. During an election the call waits briefly.
        Raises `Unavailable`: `NoLeader`, or the reason why this follower's state is unusable.
        """
        ...

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit the actions. Raises the `ClusterError` with which they were rejected, or `Unavailable`."""
        ...

    def new_id(self) -> str:
        """Generate an id in swarm mode's format."""
        ...

    def new_secret(self) -> str:
        """Generate the random part of a join token."""
        ...

    def new_unlock_key(self) -> str:
        """Generate an autolock key in swarm mode's format."""
        ...

    def new_root(self, certificate: str, key: str) -> RootRotation:
        """Prepare a rotation to this root CA (PEM), or to a generated one if both are empty. Raises
        `InvalidArgument`."""
        ...

    def now(self) -> float:
        """Seconds since the epoch."""
        ...

    async def forward(self, request: web.Request) -> web.StreamResponse:
        """Forward the request to the leader, and return its response.

        Raises `NoLeader` if there is no leader, and `LostLeadership` if leadership is lost while the request is in
        flight.
        """
        ...

    async def request_leader(self, method: str, path: str, params: Mapping[str, str]) -> Any:
        """Send a request to the leader, and return the JSON response. Raises `Unavailable` on no leader or an error."""
        ...

    def logs(self, requests: Sequence[LogRequest]) -> AsyncIterator[LogFrame]:
        """Stream the frames of all requested logs. Each frame has the `request_id` of its request.

        The iterator ends when every log has ended. Closing it cancels the remaining logs.
        """
        ...

    async def standalone_containers(self, network_id: str) -> Mapping[str, str]:
        """Hostname -> name of a standalone container on the network, for each ready node that has one.

        Raises `Unavailable` if a ready node does not respond. Nodes that are down are skipped.
        """
        ...


class EngineClient(Protocol):
    """The node's local container engine, whose responses are merged with those of this API."""

    def warnings(self) -> list[str]:
        """The warnings that `swarmd` adds to the engine's `/info`."""
        ...

    async def get_json(self, path: str) -> dict[str, Any]:
        """Return the engine's JSON response to `GET path`. Raises `Unavailable` if the engine does not respond."""
        ...

    async def request(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        timeout_s: float = ENGINE_TIMEOUT_S,
    ) -> Any:
        """Return the engine's JSON response; None if its body is empty.

        Raises `EngineResponseError` with the engine's message and status, and `Unavailable` without a response.
        """
        ...

    @property
    def managed_mount_dirs(self) -> Sequence[str]:
        """The directories of the files that `swarmd` itself mounts into containers."""
        ...

    async def resolv_conf(self, settings: ResolverSettings) -> str:
        """Return the path, as the engine sees it, of a resolv.conf(5) with these settings. Raises `Unavailable`."""
        ...

    def stream(self, path: str, params: Mapping[str, str]) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """Stream the lines of the engine's response to `GET path`. Raises the errors of `request`."""
        ...
