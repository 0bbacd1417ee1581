"""The messages between an agent and its manager, and what managers remember of them."""

from enum import Enum, auto

from msgspec import Struct, field

from orchestrator.model.differences import NodesChange, ServiceChange
from orchestrator.model.files import FilePayload
from orchestrator.model.gossip import Keyring
from orchestrator.model.hiding import shown_without
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import MANAGEMENT_PORT, Availability, NodeDescription, NodeRole, NodeTrust
from orchestrator.model.task import Task, TaskStatus

# The messages between a manager and a node that wants to join.

SWARM_CONNECT_TIMEOUT_S = 20.0
"""How long a node waits until a manager admits it or renews its certificate: moby's `swarmConnectTimeout`."""


class JoinRequest(Struct, frozen=True):
    """A node asks to join the swarm."""

    token: str
    certificate_request: str
    """PEM of a certificate signing request. Its subject is ignored: the manager chooses the identity."""
    description: NodeDescription
    address: str
    """IPv4 address at which other nodes are to reach this one."""
    availability: Availability = Availability.ACTIVE
    management_port: int = MANAGEMENT_PORT
    """The port that it will listen on as a manager."""
    level: int = 1
    """The latest changes that it understands (`state/levels.py`). Who does not say it understands the first level."""


class JoinReply(Struct, frozen=True):
    """The node is a member now."""

    __repr__ = shown_without("secrets_key")

    node_id: str
    cluster_id: str
    role: NodeRole
    certificate: str
    """PEM. It contains the node id and the role."""
    ca_certificate: str
    managers: tuple[str, ...]
    """Addresses ("10.1.2.3:2377") of all managers."""
    secrets_key: str = ""
    """For managers only: the key that seals secrets (`manager/secret_vault.py`); never replicated."""
    raft_peers: tuple[str, ...] = ()
    """For managers only: addresses of the other members of the Raft group."""


class RenewRequest(Struct, frozen=True):
    """A member asks for a new certificate, with the role that it is to have now. The answer is a `JoinReply`."""

    certificate_request: str
    """PEM, as in `JoinRequest`."""


REDIRECT_HEADER = "X-Swarm-Leader"
"""HTTP header in which a follower names the leader: "address:port"."""

Flows = tuple[tuple[str, int], ...]
"""(task id, open connections) of withdrawn tasks that the node has connections to; absent = none."""


class MemoryUse(Struct, frozen=True):
    """What a node says of its memory while tasks are withdrawn. All numbers are bytes."""

    free: int
    """What other processes could take."""
    used: Flows = ()
    """(task id, memory) of the node's own withdrawn tasks."""


class Hello(Struct, frozen=True):
    """The first message of an agent's session."""

    node_id: str
    description: NodeDescription
    address: str
    revision: int = 0
    flows: Flows = ()
    statuses: tuple[tuple[str, TaskStatus], ...] = ()
    """(task id, status) of all tasks that the agent still knows: a new leader may have missed reports."""
    takes_differences: bool = False
    """Whether the agent understands `Difference`. Older ones are sent `Assignments` only."""
    subnets: tuple[str, ...] = ()
    """The networks that the node's interfaces are on, without the cluster's: "192.168.1.0/24"."""
    level: int = 1
    """As in `JoinRequest`, should the node become a manager."""
    is_shutting_down: bool = False
    """Whether the node's machine shuts down, and its tasks are to go elsewhere first."""
    counts_askers: bool = False
    """Whether `flows` also has tasks whose address a client may still have from the node's name server."""
    counts_all_askers: bool = False
    """Whether that is also true of tasks whose clients repeat their requests (`swarm.drain-idle=0s`)."""


class Heartbeat(Struct, frozen=True):
    """The node is alive. Says which configuration its data plane has applied.

    Sent every heartbeat period, and at once when `revision` or `flows` change.
    """

    revision: int
    """The latest network configuration that the kernel has applied completely."""
    flows: Flows = ()
    """Measured after `revision` was applied."""
    memory: MemoryUse | None = None
    """Only while tasks are withdrawn."""
    resolved: tuple[str, ...] | None = None
    """Ids of the tasks in `flows` that a recent DNS response named, sorted. None = unknown: any of them."""


class StatusReport(Struct, frozen=True):
    """Tasks whose observed state changed."""

    statuses: tuple[tuple[str, TaskStatus], ...]


class Certified(Struct, frozen=True):
    """The node has a new certificate, or trusts another root."""

    trust: NodeTrust


class Assignments(Struct, frozen=True):
    """All tasks and networks of a node."""

    tasks: tuple[Task, ...]
    """Every task of the node. The agent obeys its `ordered_state`, and erases tasks that are absent."""
    network: NetworkConfiguration
    heartbeat_period: float
    managers: tuple[str, ...]
    """Addresses ("10.1.2.3:2377") of all managers, to connect to when this session ends."""
    certified_role: NodeRole | None = None
    """The role for the node's certificate; None leaves it as it is."""
    role: NodeRole | None = None
    """The node's present role. It is a manager only once it takes part in the consensus."""
    secrets: tuple[FilePayload, ...] = ()
    """The secrets of tasks that are yet to be started; in clear, over mutual TLS."""
    configs: tuple[FilePayload, ...] = ()
    """The configs of the same tasks."""
    trust: NodeTrust | None = None
    """The root for the node to trust, and the issuer for its certificate; None leaves both as they are."""
    term: int = 0
    """The sender's term as leader. Every message has it, so that no agent obeys a deposed leader."""
    keyring: Keyring = field(default_factory=Keyring)
    """Seals the probes among nodes; their members are the network's peers."""
    may_shut_down: bool | None = None
    """Whether the node has said that its machine shuts down, and has no tasks any more. None: these managers move no
    tasks for that."""


class Difference(Struct, frozen=True):
    """What has changed in a node's assignments since the last message of its session. The first one has everything.

    It has only those services that are reached on a network the node carries, or at a published port.
    """

    revision: int
    """Of the network, as in `NetworkConfiguration`."""
    checksum: int
    """The sum of the versions of all services, tasks and of the nodes that the agent has with this difference. If it
    has another sum, one was lost: it begins another session, and is sent everything."""
    services: tuple[ServiceChange, ...] = ()
    nodes: NodesChange | None = None
    tasks: tuple[Task, ...] = ()
    """New and changed tasks of the node. One whose status alone has changed is not sent: the agent knows it."""
    gone_tasks: tuple[str, ...] = ()
    """Ids of tasks to erase."""
    rest: Assignments | None = None
    """All else that the assignments contain, if any of it has changed."""
    term: int = 0


class LogRequest(Struct, frozen=True):
    """Ask the agent for a task's log; the frames come back as `LogFrame`s under the same number."""

    number: int
    task_id: str
    follow: bool = False
    stdout: bool = True
    stderr: bool = True
    since: float = 0.0
    tail: str = "all"
    timestamps: bool = False
    details: bool = False
    """Whether each line comes with the details that the log driver adds."""
    term: int = 0


LOG_WINDOW_FRAMES = 64
"""How many frames of a log an agent may send before the reader has read them. Limits what a slow reader costs in
memory."""


class LogCredit(Struct, frozen=True):
    """The agent may send this many more frames of the log. A slow reader must not hold up the session."""

    number: int
    frames: int
    term: int = 0


class LogCancel(Struct, frozen=True):
    """The log has no reader any more."""

    number: int
    term: int = 0


class LogFrame(Struct, frozen=True):
    """A piece of a task's log."""

    number: int
    stream: int = 1
    """1 = stdout, 2 = stderr, as in Docker's multiplexed streams."""
    data: str = ""
    """Bytes decoded as latin-1, which keeps every byte."""
    end: bool = False
    error: str = ""
    """Only with `end`: why some or all of the log could not be read."""


class AttachedRequest(Struct, frozen=True):
    """Ask the agent which networks have containers that are not tasks; answered by `Attached` of the same number."""

    number: int
    term: int = 0


class Attached(Struct, frozen=True):
    """Containers that users attached to the node's networks by hand."""

    number: int
    containers: tuple[tuple[str, str], ...] = ()
    """(network id, name of one such container), for each network that has any, ordered by network id."""


AgentMessage = Hello | Heartbeat | StatusReport | Certified | LogFrame | Attached
ManagerMessage = Assignments | Difference | LogRequest | LogCredit | LogCancel | AttachedRequest


class Machine(Enum):
    """What the machine of a silent node answers to a connection."""

    SILENT = auto()
    """Nothing: it is gone or cut off."""
    CONNECTS = auto()
    """Its daemon listens, but may stand still."""
    REFUSES = auto()
    """It runs, without the daemon."""


class NodeObservation(Struct, frozen=True):
    """What the leader knows of a node, in memory. It is not replicated: each leader learns it again."""

    last_heard: float
    """Seconds since the epoch, by the leader's clock."""
    revision: int = 0
    flows: Flows = field(default=())
    period: float = 0.0
    """The heartbeat period that it had then, in seconds; 0 = the cluster's present setting."""
    machine: Machine | None = None
    """What its machine answers since the node fell silent; None when it is not asked."""
    lacks_daemon: bool = False
    """Its daemon has ended and has not been heard since: its containers go on."""
    subnets: tuple[str, ...] = ()
    """The networks that its interfaces are on, as in its last `Hello`."""
    counts_askers: bool = False
    """As in its last `Hello`."""
    counts_all_askers: bool = False
    """As in its last `Hello`."""
    memory: MemoryUse | None = None
    """As in its last heartbeat."""
    resolved: tuple[str, ...] | None = None
    """As in its last heartbeat."""

    @property
    def still_balances(self) -> bool:
        """Whether it is silent, but its machine runs: its balancers send to the tasks that they knew."""
        return self.machine in (Machine.CONNECTS, Machine.REFUSES)
