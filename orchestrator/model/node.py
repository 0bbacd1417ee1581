"""A node: a machine with an engine, a role, and an availability."""

from enum import StrEnum

from msgspec import Struct, field

from orchestrator.model.labels import Labels
from orchestrator.model.replacing import replace
from orchestrator.model.service import Resources

MANAGEMENT_PORT = 2377
"""Every manager's TLS port for joins, sessions and forwarded API requests, as in Docker."""


class NodeRole(StrEnum):
    """Whether the node replicates the cluster state."""

    WORKER = "worker"
    MANAGER = "manager"


class Availability(StrEnum):
    """Whether the scheduler may assign tasks to the node."""

    ACTIVE = "active"
    PAUSE = "pause"
    DRAIN = "drain"


class NodeState(StrEnum):
    """The node's liveness, as observed by the managers."""

    UNKNOWN = "unknown"
    DOWN = "down"
    READY = "ready"
    DISCONNECTED = "disconnected"


class Reachability(StrEnum):
    """Whether the other managers can reach a manager."""

    UNKNOWN = "unknown"
    UNREACHABLE = "unreachable"
    REACHABLE = "reachable"


class NodeTrust(Struct, frozen=True):
    """The root CA that a node trusts, and the issuer of its certificate. All fields are empty if unknown."""

    root: str = ""
    """PEM of the trusted root certificate."""
    issuer_subject: str = ""
    """Subject of the issuer of the node's certificate, as base64-encoded DER."""
    issuer_public_key: str = ""
    """Public key of that issuer, as base64-encoded DER."""


class NodeDescription(Struct, frozen=True):
    """A node's description of itself, sent when it registers."""

    hostname: str
    architecture: str = "x86_64"
    os: str = "linux"
    engine_version: str = ""
    engine_labels: Labels = ()
    resources: Resources = field(default_factory=Resources)
    plugins: tuple[tuple[str, str], ...] = ()
    """(type, name) of the engine's plugins, for example ("Log", "json-file")."""
    trust: NodeTrust = NodeTrust()
    data_path_address: str = field(default="", name="data_path")
    """The IPv4 address for overlay network traffic; empty = the advertised address."""


class NodeSpec(Struct, frozen=True):
    """The desired state of a node, set by the operator."""

    role: NodeRole = NodeRole.WORKER
    availability: Availability = Availability.ACTIVE
    labels: Labels = ()
    name: str = ""


class Node(Struct, frozen=True):
    """A node in the replicated state."""

    id: str
    spec: NodeSpec
    description: NodeDescription
    address: str
    """The node's advertised IPv4 address."""
    management_port: int = MANAGEMENT_PORT
    """The port on which the node listens for other nodes while it is a manager."""
    role: NodeRole = NodeRole.WORKER
    """The node's current role, which converges to `spec.role`."""
    state: NodeState = NodeState.UNKNOWN
    message: str = ""
    reachability: Reachability = Reachability.UNKNOWN
    """Managers only."""
    is_leaving: bool = False
    """Whether the node is leaving or has left the swarm. It receives no tasks, and never returns once it is down."""
    is_shutting_down: bool = False
    """Whether the node's host is shutting down or temporarily off. It receives no tasks until its agent reconnects."""
    gateways: tuple[tuple[str, str], ...] = ()
    """(network id, address of this node's bridge on that network)."""
    standalone_ip_ranges: tuple[tuple[str, str], ...] = field(default=(), name="attachment_ranges")
    """(network id, subnet) for attachable networks: the address ranges that this node's engine allocates from."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0

    @property
    def management_address(self) -> str:
        """The "address:port" at which other nodes reach this node while it is a manager."""
        return f"{self.address}:{self.management_port}"

    def without_network(self, network_id: str) -> "Node":
        """A copy of the node without its addresses on the network."""
        return replace(
            self,
            gateways=tuple(pair for pair in self.gateways if pair[0] != network_id),
            standalone_ip_ranges=tuple(pair for pair in self.standalone_ip_ranges if pair[0] != network_id),
        )

    @property
    def is_ready(self) -> bool:
        return self.state is NodeState.READY

    @property
    def has_left(self) -> bool:
        """Whether the node has left the swarm permanently."""
        return self.is_leaving and self.state is NodeState.DOWN

    @property
    def accepts_tasks(self) -> bool:
        """Whether the scheduler may place new tasks here."""
        stays = not self.is_leaving and not self.is_shutting_down
        return self.is_ready and stays and self.spec.availability is Availability.ACTIVE

    @property
    def evicts_tasks(self) -> bool:
        """Whether the node's tasks must be rescheduled on other nodes."""
        return self.is_leaving or self.is_shutting_down or self.spec.availability is Availability.DRAIN

    @property
    def reported_state(self) -> NodeState:
        """The state that the API reports: down while the host shuts down, although the node still serves traffic."""
        return NodeState.DOWN if self.is_shutting_down else self.state

    @property
    def certificate_role(self) -> NodeRole:
        """The role in the node's certificate: manager from the start of a promotion to the end of a demotion."""
        return NodeRole.MANAGER if NodeRole.MANAGER in (self.spec.role, self.role) else NodeRole.WORKER
