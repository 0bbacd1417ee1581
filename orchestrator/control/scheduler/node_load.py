"""The tasks and resources on one node, as the scheduler counts them."""

from collections.abc import Collection, Iterable

from msgspec import Struct, field

from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.service import Resources
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import AssignTask
from orchestrator.state.cluster_state import ClusterState

FAILURE_WINDOW_S = 5 * 60.0
"""How long a failure on a node counts against it (swarmkit `scheduler.go`, monitorFailures)."""

PortKey = tuple[str, int]
"""(protocol, published port)."""


class NodeLoad(Struct):
    """A node's task counts and reservations, including tasks placed in this pass (swarmkit's `NodeInfo`)."""

    node: Node
    join_order: int
    """Join order of the node: the final tie-breaker."""
    total: int = 0
    """The number of tasks that are desired to run."""
    by_service: dict[str, int] = field(default_factory=dict)
    reserved_nano_cpus: int = 0
    reserved_memory_bytes: int = 0
    reserved_generic: dict[str, int] = field(default_factory=dict)
    claimed: set[tuple[str, str]] = field(default_factory=set)
    """(kind, name) of the generic resources that are assigned to tasks."""
    host_ports: set[PortKey] = field(default_factory=set)
    failed_at: dict[tuple[str, int], list[float]] = field(default_factory=dict)
    """Times of recent task failures on this node, by (service id, spec version)."""

    def add(self, task: Task) -> None:
        """Count a task that is, or is about to be, on the node."""
        if task.is_desired:
            self.total += 1
            self.by_service[task.service_id] = self.by_service.get(task.service_id, 0) + 1
        reserved = task.spec.reservations
        if reserved is not None:
            self.reserved_nano_cpus += reserved.nano_cpus
            self.reserved_memory_bytes += reserved.memory_bytes
            for kind, count in reserved.generic:
                self.reserved_generic[kind] = self.reserved_generic.get(kind, 0) + count
            self.claimed.update(task.assigned_generic_resources)
        if task.ports:
            self.host_ports.update(host_ports(task))

    def copy(self) -> "NodeLoad":
        """A copy that tasks can be added to without affecting the original."""
        return replace(
            self,
            by_service=dict(self.by_service),
            reserved_generic=dict(self.reserved_generic),
            claimed=set(self.claimed),
            host_ports=set(self.host_ports),
        )

    def place(self, task: Task) -> AssignTask:
        """Assign the task to this node, with the first free generic resources that satisfy its reservation."""
        assigned_generic_resources = tuple(
            claim
            for kind, count in (task.spec.reservations or Resources()).generic
            for claim in self._claim(kind, count)
        )
        self.add(replace(task, assigned_generic_resources=assigned_generic_resources))
        return AssignTask(task.id, self.node.id, assigned_generic_resources)

    def has_resources_for(self, task: Task) -> bool:
        """Whether CPU, memory and generic resources suffice for what the task reserves."""
        reservations = task.spec.reservations or Resources()
        capacity = self.node.description.resources
        return (
            self.reserved_nano_cpus + reservations.nano_cpus <= capacity.nano_cpus
            and self.reserved_memory_bytes + reservations.memory_bytes <= capacity.memory_bytes
            and all(self.free_generic(kind) >= count for kind, count in reservations.generic)
        )

    def free_generic(self, kind: str) -> int:
        return self.node.description.resources.generic_count(kind) - self.reserved_generic.get(kind, 0)

    def _claim(self, kind: str, count: int) -> list[tuple[str, str]]:
        named = [claim for claim in self.node.description.resources.named if claim[0] == kind]
        if not named:
            return [(kind, str(count))]
        return [claim for claim in named if claim not in self.claimed][:count]

    def record_failure(self, task: Task) -> None:
        self.failed_at.setdefault((task.service_id, task.spec_version), []).append(task.state_since)

    def recent_failures(self, task: Task, now: float) -> int:
        """Failures of the task's service and version here within the window."""
        times = self.failed_at.get((task.service_id, task.spec_version), [])
        return sum(now - at <= FAILURE_WINDOW_S for at in times)


def host_ports(task: Task) -> list[PortKey]:
    """The task's host-mode ports."""
    return [(port.protocol, port.published_port) for port in task.host_mode_ports if port.published_port]


def overcommitted_tasks(state: ClusterState, node: Node) -> frozenset[str]:
    """Ids of the newest tasks whose reservations exceed the node's resources; nearly always empty.

    Tasks of global services and jobs are never evicted: they have no other node, or finish soon. A task that is still
    pending reserves nothing, and evicts no other task. A node that has not reported its memory yet is skipped.
    """
    capacity = node.description.resources
    if not capacity.memory_bytes:
        return frozenset()
    reserving = [
        task
        for task in state.tasks_on_node(node.id)
        if task.is_live and task.status.state >= TaskState.ASSIGNED and task.spec.reservations is not None
    ]
    load = NodeLoad(node, 0)
    overcommitted = []
    for task in sorted(reserving, key=lambda task: task.slot > 0 and task.job_iteration is None):
        if load.has_resources_for(task):
            load.add(task)
        elif task.slot and task.job_iteration is None:
            overcommitted.append(task.id)
    return frozenset(overcommitted)


def load_of(node: Node, join_order: int, tasks: Iterable[Task], without: Collection[str] = frozenset()) -> NodeLoad:
    """The node's load from `tasks`, excluding the ids in `without`."""
    load = NodeLoad(node, join_order)
    for task in tasks:
        state = task.status.state
        if state in (TaskState.FAILED, TaskState.REJECTED):
            load.record_failure(task)
        if state > TaskState.PENDING and not task.is_reapable and task.id not in without:
            load.add(task)
    return load
