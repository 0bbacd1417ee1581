"""Whether a task may run beside the one it replaces, and whether the old one may still be running.

A service with clients loses fewer requests when its tasks overlap; one with data may lose data. So tasks overlap if the
user chose start-first, or if the service publishes ports and its slots do not each write to a separate volume.
"""

from orchestrator.control.slots import SlotKey
from orchestrator.model.container import Mount
from orchestrator.model.node import NodeState
from orchestrator.model.service import Service, ServiceMode, UpdateOrder, update_config_or_default
from orchestrator.model.task import Task, TaskState
from orchestrator.state.cluster_state import ClusterState


def may_overlap(service: Service) -> bool:
    """Whether a replacement may start before the old task has ended."""
    if service.spec.is_job:
        return False
    if update_config_or_default(service.spec.update).order is UpdateOrder.START_FIRST:
        return True
    return bool(service.spec.ports) and not _has_per_slot_volume(service)


def is_stateless(state: ClusterState, task: Task) -> bool:
    """Whether the task is stateless: no persistent data, and no template that refers to the task or its slot.

    Two such tasks in one slot are equivalent to tasks in two slots.
    """
    container, placement = task.spec.container, task.spec.placement
    if any(_is_persistent(mount) for mount in container.mounts) or (placement and placement.max_replicas):
        return False
    if any("{{" in text and ".Task" in text for text in (container.hostname, *container.env)):
        return False
    files = (
        *(state.secrets.get(file.object_id) for file in container.secrets),
        *(state.configs.get(file.object_id) for file in container.configs),
    )
    return not any(file.templating for file in files if file is not None)


def _has_per_slot_volume(service: Service) -> bool:
    """Whether each slot writes to its own volume, which an overlapping task would be the first to share.

    The replicas of a service share a volume anyway, unless its name is a template.
    """
    is_singleton = service.spec.mode is ServiceMode.GLOBAL or service.spec.desired_replicas <= 1
    persistent = [mount for mount in service.spec.task.container.mounts if _is_persistent(mount)]
    return any(is_singleton or "{{" in mount.source for mount in persistent)


def _is_persistent(mount: Mount) -> bool:
    return mount.type in ("volume", "bind") and bool(mount.source) and not mount.read_only


def may_still_run(state: ClusterState, task: Task) -> bool:
    """Whether the task's container may be running, by the last report of a node that is not down."""
    if not task.status.is_active_on_node:
        return False
    node = state.nodes.get(task.node_id)
    return node is not None and node.state is not NodeState.DOWN


def must_wait(state: ClusterState, service: Service, key: SlotKey, excluding: Task | None = None) -> bool:
    """Whether a task for the slot may not start yet, because another task in the slot may still be running.

    Tasks that are marked for removal count too. `excluding` is the waiting task itself.
    """
    return not may_overlap(service) and any(
        other is not excluding and (other.slot or other.node_id) == key and may_still_run(state, other)
        for other in state.tasks_of_service(service.id)
    )


def blocked_slots(state: ClusterState, service: Service) -> frozenset[SlotKey]:
    """The slots in which `must_wait` is true for a new task. Faster than `must_wait` for many slots."""
    if may_overlap(service):
        return frozenset()
    tasks = state.tasks_of_service(service.id)
    return frozenset(task.slot or task.node_id for task in tasks if may_still_run(state, task))


def initial_desired_state(state: ClusterState, service: Service, key: SlotKey) -> TaskState:
    """The desired state of a new task in the slot: RUNNING, or READY until its predecessor has terminated."""
    return TaskState.READY if must_wait(state, service, key) else TaskState.RUNNING
