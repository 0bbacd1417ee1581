"""The messages between an agent and its manager, and the session state that managers derive from them."""

from enum import Enum, auto
from typing import ClassVar

from msgspec import Struct, field

from orchestrator.model.deltas import NodesDelta, ServiceDelta
from orchestrator.model.files import FilePayload
from orchestrator.model.gossip import Keyring
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import MANAGEMENT_PORT, Availability, NodeDescription, NodeRole, NodeTrust
from orchestrator.model.redaction import redacted_repr
from orchestrator.model.task import Task, TaskStatus

# The messages between a manager and a joining node.

SWARM_CONNECT_TIMEOUT_S = 20.0
"""Timeout for joining and for certificate renewal: moby's `swarmConnectTimeout`."""


class JoinRequest(Struct, frozen=True):
    """A node's request to join the swarm."""

    token: str
    certificate_request: str
    """PEM of a certificate signing request. Its subject is ignored: the manager chooses the identity."""
    description: NodeDescription
    address: str
    """The node's advertised IPv4 address."""
    availability: Availability = Availability.ACTIVE
    management_port: int = MANAGEMENT_PORT
    """The port on which the node will listen as a manager."""
    level: int = 1
    """The highest feature level that the node supports (`state/levels.py`). A node that omits it supports level 1."""


class JoinReply(Struct, frozen=True):
    """The response to a successful join or renewal."""

    __repr__ = redacted_repr("secrets_key")

    node_id: str
    cluster_id: str
    role: NodeRole
    certificate: str
    """PEM of the node's certificate, which contains its id and role."""
    ca_certificate: str
    managers: tuple[str, ...]
    """Addresses ("10.1.2.3:2377") of all managers."""
    secrets_key: str = ""
    """For managers only: the key that encrypts secrets (`manager/secret_vault.py`). It is never replicated."""
    raft_peers: tuple[str, ...] = ()
    """For managers only: addresses of the other members of the Raft group."""


class RenewRequest(Struct, frozen=True):
    """A member's request for a new certificate with its current role. The response is a `JoinReply`."""

    certificate_request: str
    """PEM, as in `JoinRequest`."""


REDIRECT_HEADER = "X-Swarm-Leader"
"""The HTTP header in which a follower returns the leader's "address:port"."""

Flows = tuple[tuple[str, int], ...]
"""(task id, number of open connections) for withdrawn tasks. Tasks to which the node has no connections are absent."""


class MemoryUse(Struct, frozen=True):
    """The memory usage that a node reports while tasks are withdrawn, in bytes."""

    available: int = field(name="free")
    """The memory available to other processes."""
    used_by_task: tuple[tuple[str, int], ...] = field(default=(), name="used")
    """(task id, memory) of the node's local withdrawn tasks."""


class Hello(Struct, frozen=True):
    """The first message of an agent's session."""

    node_id: str
    description: NodeDescription
    address: str
    revision: int = 0
    flows: Flows = ()
    statuses: tuple[tuple[str, TaskStatus], ...] = ()
    """(task id, status) of all tasks that the agent still tracks, because a new leader may have missed reports."""
    supports_deltas: bool = field(default=False, name="takes_differences")
    subnets: tuple[str, ...] = ()
    """The subnets of the node's interfaces, excluding cluster networks: "192.168.1.0/24"."""
    level: int = 1
    """The feature level, as in `JoinRequest`, in case the node becomes a manager."""
    is_shutting_down: bool = False
    """Whether the node's host is shutting down, so that its tasks must be rescheduled first."""
    tracks_dns_clients: bool = field(default=False, name="counts_askers")
    tracks_all_dns_clients: bool = field(default=False, name="counts_all_askers")
    """Since 0.1.0, every agent sets this flag, the one above and `supports_deltas`. A leader of 0.1.0 reads them."""


class Heartbeat(Struct, frozen=True):
    """A node's liveness signal, with the revision that its data plane has applied.

    The agent sends one every heartbeat period, and immediately when `revision` or `flows` change.
    """

    revision: int
    """The latest network configuration that the kernel has applied completely."""
    flows: Flows = ()
    """Measured after `revision` was applied."""
    memory: MemoryUse | None = None
    """Set only while tasks are withdrawn."""
    recently_resolved: tuple[str, ...] | None = field(default=None, name="resolved")
    """Sorted ids of the tasks in `flows` that appeared in a recent DNS response. None = unknown, so possibly all."""
    never_idle: tuple[str, ...] = ()
    """Sorted ids of the node's draining tasks with connections for which waiting cannot help. `flows` omits those."""


class StatusReport(Struct, frozen=True):
    """Tasks whose observed state changed."""

    statuses: tuple[tuple[str, TaskStatus], ...]


class TrustUpdate(Struct, frozen=True):
    """Reports that the node has a new certificate or trusts a different root CA."""

    wire_name: ClassVar[str] = "Certified"

    trust: NodeTrust


class Assignments(Struct, frozen=True):
    """All tasks and networks of a node."""

    tasks: tuple[Task, ...]
    """Every task of the node. The agent follows each task's `dispatched_state`, and removes tasks that are absent."""
    network: NetworkConfiguration
    heartbeat_period: float
    managers: tuple[str, ...]
    """Addresses ("10.1.2.3:2377") of all managers, to connect to when this session ends."""
    certificate_role: NodeRole | None = field(default=None, name="certified_role")
    """The role for the node's certificate; None = unchanged."""
    role: NodeRole | None = None
    """The node's current role. A node is a manager only once it has joined the Raft group."""
    secrets: tuple[FilePayload, ...] = ()
    """The secrets of tasks that have not started yet, as plaintext over mutual TLS."""
    configs: tuple[FilePayload, ...] = ()
    """The configs of the same tasks."""
    trust: NodeTrust | None = None
    """The root CA for the node to trust, and the issuer for its certificate; None = both unchanged."""
    term: int = 0
    """The sender's Raft term. Every manager message has one, so that agents reject a deposed leader."""
    keyring: Keyring = field(default_factory=Keyring)
    """The keys that encrypt gossip probes. The gossip members are `network.peers`."""
    may_shut_down: bool | None = None
    """Whether the node has announced a host shutdown and has no tasks left. None: these managers do not reschedule
    tasks for a shutdown."""


class AssignmentsDelta(Struct, frozen=True):
    """A delta of a node's assignments since the session's previous message. The first delta is a full snapshot.

    It includes only services that are reachable on one of the node's networks or on a published port.
    """

    wire_name: ClassVar[str] = "Difference"

    revision: int
    """The network revision, as in `NetworkConfiguration`."""
    checksum: int
    """The sum of the versions of the agent's services, tasks and node list after this delta. A mismatch means that a
    delta was lost: the agent then opens a new session, and receives a full snapshot."""
    services: tuple[ServiceDelta, ...] = ()
    nodes: NodesDelta | None = None
    tasks: tuple[Task, ...] = ()
    """The node's new and changed tasks. A change of status alone is not sent, because the agent reported it."""
    removed_tasks: tuple[str, ...] = field(default=(), name="gone_tasks")
    """Ids of tasks to remove."""
    other_fields: Assignments | None = field(default=None, name="rest")
    """The remaining fields of the assignments, if any of them changed."""
    term: int = 0


class LogRequest(Struct, frozen=True):
    """Requests a task's log from the agent, which responds with `LogFrame`s that have the same `request_id`."""

    request_id: int = field(name="number")
    task_id: str
    follow: bool = False
    stdout: bool = True
    stderr: bool = True
    since: float = 0.0
    tail: str = "all"
    timestamps: bool = False
    details: bool = False
    """Whether each line includes the details that the log driver adds."""
    term: int = 0


LOG_WINDOW_FRAMES = 64
"""The flow-control window of a log: how many unread frames an agent may send. It bounds the memory that a slow reader
costs."""


class LogCredit(Struct, frozen=True):
    """Flow-control credit for more frames of a log, so that a slow reader does not block the session."""

    request_id: int = field(name="number")
    frames: int
    term: int = 0


class LogCancel(Struct, frozen=True):
    """Cancels a log that no longer has a reader."""

    request_id: int = field(name="number")
    term: int = 0


class LogFrame(Struct, frozen=True):
    """A chunk of a task's log."""

    request_id: int = field(name="number")
    stream: int = 1
    """1 = stdout, 2 = stderr, as in Docker's multiplexed streams."""
    data: str = ""
    """The bytes decoded as latin-1, which is lossless."""
    end: bool = False
    error: str = ""
    """Set only with `end`: why some or all of the log could not be read."""


class StandaloneContainersRequest(Struct, frozen=True):
    """Requests the networks that have standalone containers. The response has the same `request_id`."""

    wire_name: ClassVar[str] = "AttachedRequest"

    request_id: int = field(name="number")
    term: int = 0


class StandaloneContainersResponse(Struct, frozen=True):
    """The standalone containers that are attached to the node's networks."""

    wire_name: ClassVar[str] = "Attached"

    request_id: int = field(name="number")
    containers: tuple[tuple[str, str], ...] = ()
    """(network id, name of one such container), for each network that has any, ordered by network id."""


AgentMessage = Hello | Heartbeat | StatusReport | TrustUpdate | LogFrame | StandaloneContainersResponse
ManagerMessage = Assignments | AssignmentsDelta | LogRequest | LogCredit | LogCancel | StandaloneContainersRequest


class HostProbe(Enum):
    """The result of a TCP probe of an unresponsive node's host."""

    NO_RESPONSE = auto()
    """No response: the host is down or partitioned."""
    CONNECTED = auto()
    """The host is up, and another program listens on the probed port."""
    REFUSED = auto()
    """The host is up. The daemon never listens on the probed port, so it may have exited or be hung."""


class NodeObservation(Struct, frozen=True):
    """The leader's in-memory view of a node. It is not replicated: each new leader rebuilds it."""

    last_seen: float
    """When the node's last message arrived, in seconds since the epoch by the leader's clock."""
    revision: int = 0
    flows: Flows = field(default=())
    period: float = 0.0
    """The node's heartbeat period at that time, in seconds; 0 = the cluster's current setting."""
    host_probe: HostProbe | None = None
    """The result of probing the host since the node became unresponsive; None if it is not being probed."""
    daemon_exited: bool = False
    """Whether the node's host is up while its daemon has exited or hangs. Its containers keep running."""
    resumed_at: float = 0.0
    """When the node's heartbeats last resumed after it was unresponsive; 0 if it never was."""
    subnets: tuple[str, ...] = ()
    """The subnets of the node's interfaces, from its last `Hello`."""
    memory: MemoryUse | None = None
    """From the node's last heartbeat."""
    recently_resolved: tuple[str, ...] | None = None
    """From the node's last heartbeat."""
    never_idle: tuple[str, ...] = ()
    """From the node's last heartbeat."""

    @property
    def still_routes_traffic(self) -> bool:
        """Whether the node is unresponsive but its host is up, so its load balancers still route to stale endpoints."""
        return self.host_probe in (HostProbe.CONNECTED, HostProbe.REFUSED)
