"""A task: one container, started once and never restarted.

States and their numbers are swarm mode's (swarmkit `api/types.proto`). A task goes through them in this order, so
comparisons such as `state < TaskState.RUNNING` are meaningful.
"""

from collections.abc import Iterable
from enum import IntEnum, StrEnum

from msgspec import Struct, field

from orchestrator.model.labels import Labels
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, PublishMode, TaskSpec


class TaskState(IntEnum):
    """Observed or desired state of a task; a task never moves to a lower one."""

    NEW = 0
    PENDING = 64
    ASSIGNED = 192
    ACCEPTED = 256
    PREPARING = 320
    READY = 384
    STARTING = 448
    RUNNING = 512
    COMPLETE = 576
    SHUTDOWN = 640
    FAILED = 704
    REJECTED = 768
    REMOVE = 800
    ORPHANED = 832

    @property
    def is_terminal(self) -> bool:
        """Whether the task has terminated. Its container may still run: see `TaskStatus.is_running_unhealthy`."""
        return self > TaskState.RUNNING


class EndpointState(StrEnum):
    """Whether the nodes' load balancers and DNS servers route clients to a task.

    This is independent of the task state: a draining task may run long after the last node stopped routing to it.
    """

    ABSENT = "absent"
    """The task is not ready yet, and no load balancer has routed to it."""
    SERVING = "serving"
    """The task is in every node's load balancers and DNS records."""
    WITHDRAWING = "withdrawing"
    """The task was withdrawn at `Task.withdrawn_revision`, which some ready nodes may not have applied yet."""
    DRAINING = "draining"
    """Every ready node has acknowledged that revision. Existing connections may still be open."""
    RELEASED = "released"
    """No node routes to the task, and its connections are closed or the drain timed out. The container may be
    stopped."""

    @property
    def is_withdrawn(self) -> bool:
        """Whether the task receives no new connections, while existing ones may still be open."""
        return self in (EndpointState.WITHDRAWING, EndpointState.DRAINING)


NOT_LISTENING = "none"
"""The placeholder protocol in `TaskStatus.host_ports` for a port on which nothing listens.

Earlier versions treat such a port as one on which previous tasks listened, so they still wait for it.
"""


class TaskStatus(Struct, frozen=True):
    """The node's latest report or, before the task is assigned, the status that the managers set."""

    state: TaskState = TaskState.NEW
    message: str = "created"
    error: str = ""
    at: float = 0.0
    """Seconds since the epoch, by the reporter's clock."""
    container_id: str = ""
    process_id: int = 0
    exit_code: int | None = None
    host_ports: tuple[tuple[str, int, int], ...] = ()
    """Host-mode ports in use on the node: (protocol, target port, published port). Published port 0 marks an entry for
    a port on which the task listens (`listening_ports`) or, with the protocol `NOT_LISTENING`, does not
    (`closed_ports`)."""
    is_running_unhealthy: bool = field(default=False, name="still_runs")
    """Whether the task failed its healthcheck while its container still runs and serves requests."""
    run_seconds: float | None = None
    """How long the task had been ready when it ended by itself, if the agent saw both. A report may arrive late."""
    is_node_fault: bool = False
    """Whether the task ended because the engine was unreachable, or was found dead when the agent started."""

    @property
    def is_unschedulable(self) -> bool:
        """Whether the scheduler found no suitable node for the task."""
        return self.state is TaskState.PENDING and bool(self.error)

    @property
    def is_unstarted(self) -> bool:
        """Whether the container has yet to start. An agent reports STARTING before that, and the process id after."""
        return self.state < TaskState.RUNNING and not self.process_id

    @property
    def is_up(self) -> bool:
        """Whether the task's container was running at the node's last report."""
        return self.state is TaskState.RUNNING or self.is_running_unhealthy

    @property
    def is_active_on_node(self) -> bool:
        """Whether the node has yet to stop the task. An unhealthy task has failed, but may have in-flight requests."""
        return self.is_running_unhealthy or TaskState.ASSIGNED <= self.state <= TaskState.RUNNING

    @property
    def listening_ports(self) -> tuple[int, ...]:
        """The TCP ports on which the task listens; until it is ready, those of its predecessors."""
        return tuple(
            port for protocol, port, published in self.host_ports if not published and protocol != NOT_LISTENING
        )

    @property
    def closed_ports(self) -> tuple[int, ...]:
        """Published TCP ports on which the task does not listen; until it is ready, those on which no predecessor did.

        A published port that is neither here nor in `listening_ports` is in an unknown state: clients may expect a
        server.
        """
        return tuple(port for protocol, port, _ in self.host_ports if protocol == NOT_LISTENING)

    def with_listening_ports(self, ports: Iterable[int], closed_ports: Iterable[int] = ()) -> "TaskStatus":
        """A copy of the status with new values for `listening_ports` and `closed_ports`."""
        published = (port for port in self.host_ports if port[2])
        found = (*(("tcp", port, 0) for port in ports), *((NOT_LISTENING, port, 0) for port in closed_ports))
        return replace(self, host_ports=(*published, *found))

    @property
    def without_published_ports(self) -> "TaskStatus":
        """The status for a terminated task. It retains the listening ports, which the task's successors need."""
        return replace(self, host_ports=tuple(port for port in self.host_ports if not port[2]))


class NetworkAttachment(Struct, frozen=True):
    """A task's attachment to one network."""

    network_id: str
    address: str
    """IPv4 address without prefix, for example "10.0.0.7"."""
    aliases: tuple[str, ...] = ()
    virtual_ip: str = field(default="", name="virtual_address")
    """The service's VIP on the network, without prefix. Clients may use it until the task terminates, even if the
    service has left the network or was removed."""


class Task(Struct, frozen=True):
    """One attempt to run a slot of a replicated service, or a global service's instance on one node."""

    id: str
    service_id: str
    service_name: str
    slot: int
    """Numbered from 1; 0 for a task of a global service, which is identified by its node."""
    spec: TaskSpec
    spec_version: int
    """The service's `spec_version` when the task was created. The task is up to date while the two are equal."""
    node_id: str = ""
    desired_state: TaskState = TaskState.RUNNING
    status: TaskStatus = field(default_factory=TaskStatus)
    attachments: tuple[NetworkAttachment, ...] = ()
    endpoint: EndpointState = EndpointState.ABSENT
    withdrawn_revision: int = 0
    withdrawn_at: float = 0.0
    """When the withdrawal began, seconds since the epoch."""
    confirmed_at: float = 0.0
    """When the last ready node acknowledged the withdrawal, seconds since the epoch."""
    dropped_connections: int = field(default=0, name="cut_off")
    """The number of connections that were still open when the drain timed out."""
    labels: Labels = ()
    """The service's labels when the task was created, including the `swarm.*` settings."""
    ports: tuple[PortConfig, ...] = ()
    """The service's published ports when the task was created."""
    assigned_generic_resources: tuple[tuple[str, str], ...] = field(default=(), name="claims")
    """(kind, name or count) of the node's generic resources that are assigned to this task."""
    job_iteration: int | None = None
    """Jobs: the iteration that this task belongs to."""
    state_since: float = 0.0
    """When the observed state last changed, seconds since the epoch by the leader's clock."""
    running_since: float = 0.0
    """When the task was first observed running, seconds since the epoch by the leader's clock; 0 = never."""
    not_before: float = 0.0
    """When a prepared replacement may start, seconds since the epoch; 0 = once the slot's previous task has
    terminated."""
    restarts: tuple[float, ...] = ()
    """When earlier tasks of the slot were restarted. Kept only if the restart policy limits the attempts."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0

    @property
    def is_released(self) -> bool:
        """Whether the managers allow the node to stop the task. `control/withdrawal.py` describes the protocol."""
        return self.endpoint is EndpointState.RELEASED

    @property
    def dispatched_state(self) -> TaskState:
        """The desired state that is sent to the node. A shutdown is withheld until the endpoint is released."""
        return self.desired_state if self.is_desired or self.is_released else TaskState.RUNNING

    @property
    def is_reapable(self) -> bool:
        """Whether the task is terminal and its endpoint released. Its addresses are then free, and it may be
        removed."""
        return self.status.state.is_terminal and self.is_released

    @property
    def name(self) -> str:
        """`web.1` or, for a task of a global service, `web.<node id>`."""
        return f"{self.service_name}.{self.slot or self.node_id}"

    @property
    def container_name(self) -> str:
        """`web.1.<task id>`, which is also the task's DNS name."""
        return f"{self.name}.{self.id}"

    @property
    def tcp_target_ports(self) -> list[int]:
        """The sorted target ports of the task's published TCP ports."""
        return sorted({port.target_port for port in self.ports if port.protocol == "tcp"})

    @property
    def host_mode_ports(self) -> tuple[PortConfig, ...]:
        """The ports that the task publishes on its own node, outside the routing mesh."""
        return tuple(port for port in self.ports if port.publish_mode is PublishMode.HOST)

    @property
    def is_desired(self) -> bool:
        """Whether the task's desired state is ready, running or (for jobs) complete."""
        return self.desired_state <= TaskState.COMPLETE

    @property
    def is_live(self) -> bool:
        """Whether the task is desired to run and has not terminated."""
        return self.is_desired and not self.status.state.is_terminal
