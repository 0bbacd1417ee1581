"""The interfaces between the components that do I/O. Only `daemon.py` knows which class implements which.

The docstrings are the contracts. `tests/fakes` has a fake of each interface, which passes the same tests.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence, Set
from math import inf
from typing import Protocol

from msgspec import Struct

from orchestrator.model.files import FilePayload
from orchestrator.model.gossip import GossipConfiguration
from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.model.node import NodeDescription
from orchestrator.model.session import Flows, LogFrame, LogRequest, MemoryUse
from orchestrator.model.task import Task, TaskStatus
from orchestrator.model.zero_loss import DrainReport
from orchestrator.state.actions import Action
from orchestrator.state.cluster_state import ClusterState


class Store(Protocol):
    """The replicated state as one manager sees it. Implemented by `raft`."""

    @property
    def state(self) -> ClusterState:
        """This manager's copy of the state. It is read-only, and may lag behind the leader's."""

    @property
    def is_leader(self) -> bool:
        """Whether this manager believes that it is the leader. That may be stale, so act only on what was committed."""

    @property
    def has_recent_quorum(self) -> bool:
        """Whether `is_leader` holds and a quorum has confirmed it recently. This is rarely stale, but can be."""

    @property
    def leader_address(self) -> str | None:
        """IPv4 address of the leader's node; None while it is unknown."""

    @property
    def leader_term(self) -> int | None:
        """The Raft term in which this manager is the leader; None if it is not the leader."""

    def now(self) -> float:
        """The cluster's time, in seconds since the epoch. All timestamps in the state use this clock.

        It does not jump when a machine's clock is set or the leader changes. On a follower, it may lag by the time
        since the leader's last heartbeat.
        """

    async def read_barrier(self) -> None:
        """Wait until `state` has everything that any manager acknowledged before the call.

        Raises `NoLeader`, and `Unavailable` while this manager's copy of the state cannot be used.
        """

    async def propose(self, actions: Sequence[Action], *, at: float | None = None) -> None:
        """Commit the actions as one batch, and return once it is applied here.

        `at` is the time at which they were decided, in seconds since the epoch; by default now. Raises the
        `ClusterError` with which `apply` rejected the batch. Raises `Unavailable` if this manager is not the leader, or
        no quorum responded in time.
        """

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` after batches were applied or the leader changed. Returns a function that unsubscribes.

        The call comes soon after, on the event loop, and once for several batches. A rejected batch causes none.
        """


class SecretVault(Protocol):
    """Encrypts secrets with a key that only managers have. Implemented by `manager`."""

    def seal(self, secret_id: str, payload: bytes) -> bytes:
        """Encrypt the payload, so that only `open` with the same id decrypts it."""

    def open(self, secret_id: str, sealed: bytes) -> bytes:
        """Decrypt what `seal` returned. Raises `Unavailable` if the key or the id differs."""


class TaskFiles(Protocol):
    """The secrets and configs of this node's tasks, in memory only. Implemented by `executor`."""

    def write(self, task: Task, payloads: Mapping[str, FilePayload]) -> None:
        """Write every secret and config that the task mounts. `payloads` has the contents by object id.

        Idempotent. Raises `TaskRejected` when one is missing or cannot be written.
        """

    def remove(self, task_id: str) -> None:
        """Remove the task's files. A running container keeps those that it has open or mounted. Idempotent."""

    def task_ids(self) -> Sequence[str]:
        """Ids of all tasks that have files here, in order."""


class Engine(Protocol):
    """The node's own container engine. Implemented by `executor`."""

    async def describe(self) -> NodeDescription:
        """The node's name, platform, resources and labels."""

    def descriptions(self) -> AsyncIterator[NodeDescription]:
        """The description now, and again whenever it may have changed.

        The iteration ends when the engine stops, and raises `OSError` while it does not respond. Call the method again
        in both cases.
        """

    async def pull(self, task: Task) -> None:
        """Pull the task's image if the node does not have it. This may take minutes, and can be cancelled.

        It does not raise if the pull fails: `prepare` does.
        """

    async def prepare(self, task: Task) -> str:
        """Create the task's container, and return its id.

        Idempotent: an existing container of the task is kept. Raises `TaskRejected` when it can never be created.
        """

    async def start(self, task: Task) -> TaskStatus:
        """Start the container, and return the status RUNNING with its id, process id and host ports.

        Idempotent. Raises `TaskFailed` when it does not start.
        """

    async def wait_healthy(self, task: Task) -> None:
        """Wait until the container is healthy. Returns immediately if it has no healthcheck.

        Raises `TaskFailed` when it becomes unhealthy or exits, or when the healthcheck's start period and retries are
        exhausted.
        """

    def has_healthcheck(self, task: Task) -> bool:
        """Whether the task's container has a healthcheck, its own or the image's. The container must be started."""

    async def wait_exit(self, task: Task, *, watch_health: bool = True) -> TaskStatus:
        """Wait until the container has exited: COMPLETE for exit code 0, else FAILED with the code and a message.

        An unhealthy container is FAILED immediately, with `is_running_unhealthy`. It is stopped later, when it gets no
        more requests. With `watch_health=False`, only the container's exit counts. Raises `TaskFailed` when there is no
        such container, and `OSError` when the engine does not respond.
        """

    async def stop(self, task: Task) -> None:
        """Send the stop signal, wait for the stop grace period, then kill the container. Idempotent.

        Raises `OSError` when the engine fails. The container may then still run.
        """

    async def standalone_containers(self) -> Mapping[str, str]:
        """Running containers that users attached to our networks: network id -> the name of one of them.

        Raises `OSError`.
        """

    async def remove(self, task: Task) -> None:
        """Remove the container and its anonymous volumes. Idempotent. Raises `OSError` when the engine fails."""

    async def tasks(self) -> Sequence[tuple[str, TaskStatus]]:
        """(task id, status) of all tasks' containers, also of stopped ones. So a restarted `swarmd` finds its tasks."""

    def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        """The container's log. The last frame has `end` set."""


class TaskFailed(Exception):
    """The task's container exited, or cannot run. `str(error)` is the task's error text."""

    def __init__(self, message: str, *, is_node_fault: bool = False) -> None:
        super().__init__(message)
        self.is_node_fault = is_node_fault
        """Whether the engine was unreachable, which says nothing about the task's version."""


class TaskRejected(TaskFailed):
    """The node cannot create the container, for example because of its image, a mount or a host port in use."""


class DataPlane(Protocol):
    """The node's part of the overlay networks and the routing mesh. Implemented by `network`."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        """Set up the kernel's networks, tunnels and balancers as the configuration says.

        Balancers change atomically. After the call, new connections go only to endpoints in the configuration. The
        conntrack entries of closed connections to withdrawn endpoints are deleted, so that a reused source port is
        balanced again. Returns the ids of networks that the engine rejected for now: call again later. Raises `OSError`
        when the kernel rejects a change; the previous configuration then stays.
        """

    async def exclude_nodes(self, node_ids: frozenset[str]) -> None:
        """Send no new connections to tasks on these nodes, and leave them out of DNS responses.

        A service that has tasks only on these nodes keeps them. This holds until the next call, also when `apply` is
        called. Established connections stay. Unreplied conntrack entries are deleted, so that the client's next attempt
        is balanced again. Draining endpoints and the result of `flows` do not change. Raises `OSError` when the kernel
        refuses: call again then.
        """

    def record_idle_clients(self, clients: Mapping[str, frozenset[str]]) -> None:
        """By address of a draining task: the addresses of this node's tasks that keep idle connections to it.

        After the task has stopped, they may reconnect to its address, and are redirected to another task of the service
        for a while.
        """

    async def flows(self, configuration: NetworkConfiguration) -> Flows:
        """Count the open connections through this node to draining endpoints, and delete the entries of closed ones.

        A client that may have recently resolved such an endpoint's own address counts as one connection.
        """

    def recently_resolved(self, configuration: NetworkConfiguration) -> frozenset[str]:
        """Ids of the draining tasks whose own address a client may have recently resolved on this node."""

    async def subnets(self) -> tuple[str, ...]:
        """The IPv4 subnets that the node's interfaces are on, without the cluster's networks. Raises `OSError`."""

    async def remove(self) -> None:
        """Remove everything that `apply` set up."""


class FailureDetector(Protocol):
    """Detects dead nodes sooner than the managers do. Implemented by `network`."""

    @property
    def dead(self) -> frozenset[str]:
        """Ids of the nodes that are declared dead. False positives are possible."""

    def configure(self, configuration: GossipConfiguration) -> None:
        """Use this configuration from now on. It takes effect while `run` runs."""

    async def wait_changed(self) -> None:
        """Wait until `dead` may have changed since the last call. Only one caller may wait."""

    async def run(self) -> None:
        """Probe other nodes and respond to their probes until cancelled. Then `dead` and all other state is cleared."""


class DrainProgress(Struct, frozen=True):
    """The connections of a draining task."""

    in_flight: int
    has_never_idle: bool = False
    """Whether there are further connections, for which waiting cannot help."""


class Connections(Protocol):
    """Inspects the sockets in a task's network namespace. Implemented by `network`."""

    async def is_listening(self, process_id: int, port: int | None = None) -> bool:
        """Whether a server in the process's namespace listens on the TCP port; without a port, on any."""

    async def listening(self, process_id: int) -> tuple[int, ...]:
        """The TCP ports on which servers in the process's namespace listen on a non-loopback address, sorted."""

    async def count_in_flight(
        self,
        process_id: int,
        idle_timeout: float = inf,
        ingress_sockets: Set[tuple[str, int]] = frozenset(),
        *,
        with_never_idle: bool = True,
    ) -> int:
        """Count the open connections to servers in the process's namespace, including those with unread responses.

        A connection does not count if its last request got a response and it has been idle for `idle_timeout` seconds.
        At one of the `ingress_sockets`, the response alone is enough. `with_never_idle` includes the connections that
        `drain` leaves out.
        """

    async def drain(
        self,
        process_id: int,
        idle_timeout: float,
        ingress_sockets: Set[tuple[str, int]],
        is_balancer: Callable[[str], bool],
        min_request_age: float = 0.0,
    ) -> DrainProgress:
        """Count like `count_in_flight`, and announce the close of keep-alive connections in their responses.

        Only connections from an address for which `is_balancer` holds get that, or are left out because they are never
        idle. This goes on until `end_drain`, or until the connections are no longer counted. A request counts once it
        has been in flight for `min_request_age` seconds.
        """

    def end_drain(self, process_id: int) -> DrainReport:
        """Leave the process's connections alone from now on. A further call reports nothing."""

    async def block_new_requests(self, process_id: int) -> None:
        """Block further requests on keep-alive connections on which the namespace's servers have already responded."""

    async def idle_keep_alives(self, process_id: int) -> frozenset[tuple[str, str]]:
        """(local address, server address) of the idle keep-alive connections of clients in the process's namespace."""


class Memory(Protocol):
    """The node's memory. Implemented by `executor`."""

    async def measure(self, process_ids: Mapping[str, int]) -> MemoryUse:
        """The free memory, and the usage of these tasks' processes. Processes that have exited are omitted.

        Raises `OSError`.
        """


class NetworkRejected(OSError):
    """The engine cannot create the network, for example because its subnet is in use on the node."""


class BridgeNetworks(Protocol):
    """The engine's bridge networks for the tasks' containers, one per cluster network. Implemented by `executor`.

    `network` names the bridges, and connects those of all nodes by tunnels. Every method raises `OSError` when the
    engine refuses.
    """

    async def ensure(self, network: AttachedNetwork, bridge_name: str) -> bool:
        """Create the network, with a bridge of this name, or replace it if it differs.

        Returns False if another network of the engine has its name, and users may attach containers by that name: call
        again later. Raises `NetworkRejected` besides `OSError`.
        """

    async def remove(self, network_id: str) -> None:
        """Remove the network. Idempotent. The engine refuses while a container is attached."""

    async def names(self) -> Mapping[str, str]:
        """Names in the engine of all our networks, by network id."""


class Adapters(Struct, frozen=True):
    """One node's implementation of each interface."""

    engine: Engine
    data_plane: DataPlane
    failure_detector: FailureDetector
    connections: Connections
    memory: Memory
    files: TaskFiles
