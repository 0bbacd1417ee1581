"""Slot queries that several controllers share: which task fills a slot, which is starting, and which is stopping.

A slot is a replica number of a replicated service, or a node of a global service. A task that is marked for removal no
longer occupies its slot. This module makes no decisions.
"""

from collections.abc import Callable, Iterable, Sequence

from msgspec import Struct

from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, RestartPolicy, Service, ServiceMode, restart_policy_or_default
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import Action, CreateTask
from orchestrator.state.cluster_state import ClusterState

SlotKey = int | str
"""Slot number (replicated) or node id (global)."""


class Slot(Struct, frozen=True):
    """One slot of a service, with its current and past tasks."""

    key: SlotKey
    tasks: tuple[Task, ...]
    """Oldest first; never empty."""

    @property
    def latest(self) -> Task:
        return self.tasks[-1]

    @property
    def desired(self) -> list[Task]:
        """Tasks that are desired to run, including terminated ones that `restart` has not handled yet."""
        return [task for task in self.tasks if task.is_desired]

    @property
    def live(self) -> list[Task]:
        """Tasks that are desired to run and have not terminated."""
        return [task for task in self.tasks if task.is_live]

    @property
    def is_finished(self) -> bool:
        """Whether the task terminated and will not be restarted: only then is the latest task desired SHUTDOWN."""
        return not self.desired and self.latest.desired_state is TaskState.SHUTDOWN


def by_slot(tasks: Iterable[Task]) -> list[Slot]:
    """Group one service's tasks by slot, excluding those that are marked for removal."""
    grouped: dict[SlotKey, list[Task]] = {}
    for task in tasks:
        if task.desired_state < TaskState.REMOVE:
            grouped.setdefault(task.slot or task.node_id, []).append(task)
    return [Slot(key, tuple(tasks)) for key, tasks in grouped.items()]


def slots_of(state: ClusterState, service: Service) -> list[Slot]:
    """The service's occupied slots, lowest number first; for a global service, by the age of their oldest task."""
    occupied = [slot for slot in by_slot(state.tasks_of_service(service.id)) if slot.desired or slot.is_finished]
    return sorted(occupied, key=lambda slot: slot.tasks[0].slot)


def new_task(
    service: Service,
    key: SlotKey,
    new_id: Callable[[], str],
    desired_state: TaskState = TaskState.RUNNING,
    restarts: tuple[float, ...] = (),
) -> Task:
    """Create a task for the slot from the service's current spec."""
    return Task(
        id=new_id(),
        service_id=service.id,
        service_name=service.name,
        slot=key if isinstance(key, int) else 0,
        node_id=key if isinstance(key, str) else "",
        spec=service.spec.task,
        spec_version=service.spec_version,
        desired_state=desired_state,
        restarts=restarts,
    )


def with_readiness_ports(state: ClusterState, actions: Sequence[Action]) -> tuple[Action, ...]:
    """Annotate each created task with the ports on which the service's earlier tasks listened.

    The published ports on which they did not listen are added too. An agent thus waits for readiness on the ports that
    clients use, and not on ports that never had a listener.
    """
    created = {action.task.service_id for action in actions if isinstance(action, CreateTask)}
    known = {service_id: _readiness_ports(state, service_id) for service_id in created}

    def with_ports(task: Task) -> Task:
        return replace(task, status=task.status.with_listening_ports(*known[task.service_id]))

    return tuple(CreateTask(with_ports(each.task)) if isinstance(each, CreateTask) else each for each in actions)


def _readiness_ports(state: ClusterState, service_id: str) -> tuple[list[int], list[int]]:
    """The ports on which the most recently ready task listened, and the published ports on which it did not.

    Earlier tasks may have had another version. If no task that was ready remains, any task has the inherited ports.
    """
    service = state.services.get(service_id)
    published = service.spec.ports if service else ()
    last = max(state.tasks_of_service(service_id), key=lambda task: task.running_since, default=None)
    expected = _expected_listening_ports(last, published) if last else set()
    return sorted(expected), sorted({port.target_port for port in published if port.protocol == "tcp"} - expected)


def _expected_listening_ports(last: Task, published: Iterable[PortConfig]) -> set[int]:
    """The target ports on which clients of `last` now expect a server: a published port's target may have changed."""
    # Older agents do not report published ports, but have waited for all of them.
    listening_ports = {*last.status.listening_ports, *last.tcp_target_ports}.difference(last.status.closed_ports)
    served = {(port.protocol, port.published_port) for port in last.ports if port.target_port in listening_ports}
    return listening_ports.union(
        port.target_port for port in published if port.published_port and (port.protocol, port.published_port) in served
    )


def restart_policy(task: Task) -> RestartPolicy:
    """The restart policy that the task was created with."""
    return restart_policy_or_default(task.spec.restart)


def is_serving(task: Task) -> bool:
    """Whether load balancers route requests to the task."""
    return task.endpoint is EndpointState.SERVING


def is_lost(state: ClusterState, task: Task) -> bool:
    """Whether the task's node is down or gone, so that its state is unknown."""
    if task.status.state < TaskState.ASSIGNED or task.status.state.is_terminal:
        return False
    node = state.nodes.get(task.node_id)
    return node is None or node.state is NodeState.DOWN


def missed_readiness_timeout(task: Task) -> bool:
    """Whether the container is running but missed its readiness timeout. The status error gives the reason."""
    return task.status.state is TaskState.STARTING and bool(task.status.error)


def has_self_terminated(task: Task) -> bool:
    """Whether the task terminated without a stop request."""
    return task.status.state in (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


def retry_at(failed: Task) -> float:
    """The earliest time of the next attempt after a failure, in seconds since the epoch."""
    return failed.state_since + restart_policy(failed).effective_delay


def is_replicated(service: Service) -> bool:
    """Whether the service has a fixed number of long-running tasks."""
    return service.spec.mode is ServiceMode.REPLICATED


def is_global(service: Service) -> bool:
    """Whether the service has one long-running task per node."""
    return service.spec.mode is ServiceMode.GLOBAL
