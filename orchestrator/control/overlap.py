"""Whether a task may run beside the one it replaces, and whether the old one may still be running.

A service with clients loses fewer requests when its tasks overlap; one with data may lose data. So tasks overlap if the
user chose start-first, or if the service publishes ports and its slots do not each write to a separate volume.
"""

from orchestrator.control.slots import SlotKey
from orchestrator.model.container import Mount
from orchestrator.model.node import NodeState
from orchestrator.model.service import Service, ServiceMode, UpdateOrder, default_update_config
from orchestrator.model.task import Task, TaskState
from orchestrator.state.cluster_state import ClusterState


def may_overlap(service: Service) -> bool:
    """Whether a replacement may start before the old task has ended."""
    if service.spec.is_job:
        return False
    if default_update_config(service.spec.update).order is UpdateOrder.START_FIRST:
        return True
    return bool(service.spec.ports) and not _has_data_of_its_own(service)


def is_interchangeable(state: ClusterState, task: Task) -> bool:
    """Whether nothing says which of its service's tasks it is: no data that it leaves behind, no word with its slot.

    Then two tasks of one slot are nothing else than tasks of two slots.
    """
    container, placement = task.spec.container, task.spec.placement
    if any(_outlives_its_task(mount) for mount in container.mounts) or (placement and placement.max_replicas):
        return False
    if any("{{" in text and ".Task" in text for text in (container.hostname, *container.env)):
        return False
    files = (
        *(state.secrets.get(file.object_id) for file in container.secrets),
        *(state.configs.get(file.object_id) for file in container.configs),
    )
    return not any(file.templating for file in files if file is not None)


def _has_data_of_its_own(service: Service) -> bool:
    """Whether each slot writes to a volume that no other slot has. A second task of the slot would be the first to
    share it.

    The tasks of several replicas share a volume anyway, unless its name has a placeholder.
    """
    is_alone = service.spec.mode is ServiceMode.GLOBAL or service.spec.desired_replicas <= 1
    kept = [mount for mount in service.spec.task.container.mounts if _outlives_its_task(mount)]
    return any(is_alone or "{{" in mount.source for mount in kept)


def _outlives_its_task(mount: Mount) -> bool:
    return mount.type in ("volume", "bind") and bool(mount.source) and not mount.read_only


def may_still_run(state: ClusterState, task: Task) -> bool:
    """Whether the task's container may be running, by the last report of a node that is not down."""
    if task.status.state < TaskState.ASSIGNED or (task.status.state.is_terminal and not task.status.still_runs):
        return False
    node = state.nodes.get(task.node_id)
    return node is not None and node.state is not NodeState.DOWN


def must_wait(state: ClusterState, service: Service, key: SlotKey, but: Task | None = None) -> bool:
    """Whether a task for the slot may not start yet, because another task of it may still be running.

    Tasks that are to be removed count, too. `but` is the task itself.
    """
    return not may_overlap(service) and any(
        other is not but and (other.slot or other.node_id) == key and may_still_run(state, other)
        for other in state.tasks_of_service(service.id)
    )


def held_slots(state: ClusterState, service: Service) -> frozenset[SlotKey]:
    """The slots for which `must_wait` is true of a new task. Ask this about many slots."""
    if may_overlap(service):
        return frozenset()
    tasks = state.tasks_of_service(service.id)
    return frozenset(task.slot or task.node_id for task in tasks if may_still_run(state, task))


def first_wish(state: ClusterState, service: Service, key: SlotKey) -> TaskState:
    """The desired state of a new task for the slot: RUNNING, or READY until the task before it has ended."""
    return TaskState.READY if must_wait(state, service, key) else TaskState.RUNNING
