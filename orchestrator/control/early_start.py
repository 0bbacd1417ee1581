"""Starts the new task of a stop-first update alongside an old one that is only draining.

Proxies keep connections, and may take 15 s to notice that a task is withdrawn. Without an early start, an update would
incur that wait repeatedly. The old task is released by the usual rules (`withdrawal.py`), so this puts no request at
risk.

The extra tasks need capacity: their nodes must have enough free memory, and at most half of the slots have two tasks at
a time. Older nodes do not report their memory, so on them the new task waits.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import chain
from math import inf

from msgspec import Struct

from orchestrator.control.overlap import is_stateless, may_still_run
from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, merged
from orchestrator.control.withdrawal import settings_for
from orchestrator.model.service import Service, ServiceMode, UpdateOrder
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import SetDesiredState
from orchestrator.state.cluster_state import ClusterState

EARLY_START_DELAY_S = 1.0
"""A withdrawn task that drains for longer than this has clients with keep-alive connections."""
MEMORY_MARGIN = 2
"""Required free memory, as a multiple of the old task's usage. The new version and other processes may need more."""


class SlotReplacement(Struct, frozen=True):
    """A slot whose new task exists while the previous task's container may still be running."""

    new: Task
    old: tuple[Task, ...]

    @property
    def is_overlapping(self) -> bool:
        """Whether the new task's desired state is RUNNING, so that it overlaps the old task."""
        return self.new.desired_state is TaskState.RUNNING


def reconcile(context: ReconcileContext) -> Plan:
    """Start prepared tasks whose predecessors have been draining for `EARLY_START_DELAY_S`."""
    return EarlyStartController()(context)


class EarlyStartController:
    """Incremental `reconcile`: rescans the tasks only after a state change, not on every heartbeat."""

    def __init__(self) -> None:
        self._state: ClusterState | None = None
        self._mutations = 0
        self._replacements: Mapping[str, list[SlotReplacement]] = {}
        """By service id, as of `_mutations`; only services that may need an early start."""

    def __call__(self, context: ReconcileContext) -> Plan:
        state = context.state
        if state is not self._state or state.mutations != self._mutations:
            self._replacements = _all_replacements(state)
            self._state, self._mutations = state, state.mutations
        if not self._replacements:
            return EMPTY_PLAN
        needed = _memory_needed(context, chain.from_iterable(self._replacements.values()))
        return merged(_start(context, state.services[key], found, needed) for key, found in self._replacements.items())


def _all_replacements(state: ClusterState) -> Mapping[str, list[SlotReplacement]]:
    draining = {task.service_id: None for task in state.withdrawn_tasks if task.endpoint is EndpointState.DRAINING}
    services = [state.services[service_id] for service_id in draining if service_id in state.services]
    return {service.id: replacements_of(state, service) for service in services if _is_updated_stop_first(service)}


def replacements_of(state: ClusterState, service: Service) -> list[SlotReplacement]:
    slots: dict[int, list[Task]] = {}
    for task in state.tasks_of_service(service.id):
        if may_still_run(state, task):
            slots.setdefault(task.slot, []).append(task)
    return [
        SlotReplacement(tasks[-1], tuple(tasks[:-1]))
        for tasks in slots.values()
        if len(tasks) > 1 and tasks[-1].is_live
    ]


def max_surge(service: Service) -> int:
    """How many slots of the service may have two running tasks at a time."""
    return (service.spec.desired_replicas + 1) // 2


def _is_updated_stop_first(service: Service) -> bool:
    status = service.update_status
    if status is None or not status.state.is_active or service.spec.mode is not ServiceMode.REPLICATED:
        return False
    return service.effective_update_config.order is UpdateOrder.STOP_FIRST and service.spec.desired_replicas > 1


def _memory_needed(context: ReconcileContext, replacements: Iterable[SlotReplacement]) -> Mapping[str, float]:
    """Estimated memory of the new tasks by node id, assuming each uses as much as its predecessor; inf if unknown.

    Tasks that have just started are included, because their memory usage is still growing.
    """
    needed: dict[str, float] = defaultdict(float)
    for each in replacements:
        for old in each.old:
            if old.endpoint is EndpointState.DRAINING:
                needed[each.new.node_id] += _memory_of(context, old)
    return needed


def _memory_of(context: ReconcileContext, task: Task) -> float:
    observation = context.observations.get(task.node_id)
    return (
        dict(observation.memory.used_by_task).get(task.id, inf)
        if observation is not None and observation.memory is not None
        else inf
    )


def _start(
    context: ReconcileContext, service: Service, replacements: list[SlotReplacement], needed: Mapping[str, float]
) -> Plan:
    surge_left = max_surge(service) - sum(each.is_overlapping for each in replacements)
    plans: list[Plan] = []
    for each in replacements:
        if surge_left <= 0:
            break
        if each.is_overlapping or not _may_start_early(context.state, each):
            continue
        observation = context.observations.get(each.new.node_id)
        if (
            observation is None
            or observation.memory is None
            or observation.memory.available < MEMORY_MARGIN * needed[each.new.node_id]
        ):
            continue
        begins_at = max(each.old[0].confirmed_at + EARLY_START_DELAY_S, each.new.not_before)
        if context.now < begins_at:
            plans.append(Plan(wake_at=begins_at))
        else:
            plans.append(Plan((SetDesiredState(each.new.id, TaskState.RUNNING),)))
            surge_left -= 1
    return merged(plans)


def _may_start_early(state: ClusterState, replacement: SlotReplacement) -> bool:
    """Whether the slot has one running, draining old task and one prepared new task, and the two may overlap."""
    if len(replacement.old) > 1 or replacement.new.status.state is not TaskState.READY:
        return False
    (old,) = replacement.old
    if old.endpoint is not EndpointState.DRAINING or old.status.state is not TaskState.RUNNING:
        return False
    both = (old, replacement.new)
    return settings_for(state, old).early_start and all(is_stateless(state, task) for task in both)
