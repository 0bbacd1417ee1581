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

from orchestrator.control.overlap import is_interchangeable, may_still_run
from orchestrator.control.plan import NOTHING, Plan, Situation, merged
from orchestrator.control.withdrawal import switches_for
from orchestrator.model.service import Service, ServiceMode, UpdateOrder
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import SetDesiredState
from orchestrator.state.cluster_state import ClusterState

KEPT_BY_CLIENTS_S = 1.0
"""A withdrawn task that drains for longer has clients that keep their connections."""
MEMORY_MARGIN = 2
"""How many times the memory of the old task must be free. The new version may need more, and others need some, too."""


class Turnover(Struct, frozen=True):
    """A slot whose next task is there while the container of the last one may still run."""

    new: Task
    old: tuple[Task, ...]

    @property
    def is_double(self) -> bool:
        """Whether the new task runs, or is about to."""
        return self.new.desired_state is TaskState.RUNNING


def reconcile(situation: Situation) -> Plan:
    """Start prepared tasks whose old ones have drained for a while."""
    return EarlyStarts()(situation)


class EarlyStarts:
    """`reconcile` from heartbeat to heartbeat: it looks at the tasks again only after a change."""

    def __init__(self) -> None:
        self._state: ClusterState | None = None
        self._mutations = 0
        self._turnovers: Mapping[str, list[Turnover]] = {}
        """By the id of each service that may need something, as of then."""

    def __call__(self, situation: Situation) -> Plan:
        state = situation.state
        if state is not self._state or state.mutations != self._mutations:
            self._turnovers = _all_turnovers(state)
            self._state, self._mutations = state, state.mutations
        if not self._turnovers:
            return NOTHING
        needed = _memory_needed(situation, chain.from_iterable(self._turnovers.values()))
        return merged(_start(situation, state.services[key], found, needed) for key, found in self._turnovers.items())


def _all_turnovers(state: ClusterState) -> Mapping[str, list[Turnover]]:
    draining = {task.service_id: None for task in state.leaving_tasks if task.endpoint is EndpointState.DRAINING}
    services = [state.services[service_id] for service_id in draining if service_id in state.services]
    return {service.id: turnovers_of(state, service) for service in services if _is_updated_stop_first(service)}


def turnovers_of(state: ClusterState, service: Service) -> list[Turnover]:
    slots: dict[int, list[Task]] = {}
    for task in state.tasks_of_service(service.id):
        if may_still_run(state, task):
            slots.setdefault(task.slot, []).append(task)
    return [Turnover(tasks[-1], tuple(tasks[:-1])) for tasks in slots.values() if len(tasks) > 1 and tasks[-1].is_live]


def most_doubled(service: Service) -> int:
    """How many slots of the service may have two running tasks at a time."""
    return (service.spec.desired_replicas + 1) // 2


def _is_updated_stop_first(service: Service) -> bool:
    status = service.update_status
    if status is None or not status.state.is_active or service.spec.mode is not ServiceMode.REPLICATED:
        return False
    return service.update_in_force.order is UpdateOrder.STOP_FIRST and service.spec.desired_replicas > 1


def _memory_needed(situation: Situation, turnovers: Iterable[Turnover]) -> Mapping[str, float]:
    """By node id: what the new tasks there take, if each takes as much as the old one. Infinity where that is unknown.

    Those that were started a moment ago count, too: their memory still grows.
    """
    needed: dict[str, float] = defaultdict(float)
    for each in turnovers:
        for old in each.old:
            if old.endpoint is EndpointState.DRAINING:
                needed[each.new.node_id] += _memory_of(situation, old)
    return needed


def _memory_of(situation: Situation, task: Task) -> float:
    seen = situation.observations.get(task.node_id)
    return dict(seen.memory.used).get(task.id, inf) if seen is not None and seen.memory is not None else inf


def _start(situation: Situation, service: Service, turnovers: list[Turnover], needed: Mapping[str, float]) -> Plan:
    left = most_doubled(service) - sum(each.is_double for each in turnovers)
    plans: list[Plan] = []
    for each in turnovers:
        if left <= 0:
            break
        if each.is_double or not _may_double(situation.state, each):
            continue
        seen = situation.observations.get(each.new.node_id)
        if seen is None or seen.memory is None or seen.memory.free < MEMORY_MARGIN * needed[each.new.node_id]:
            continue
        begins_at = max(each.old[0].confirmed_at + KEPT_BY_CLIENTS_S, each.new.not_before)
        if situation.now < begins_at:
            plans.append(Plan(wake_at=begins_at))
        else:
            plans.append(Plan((SetDesiredState(each.new.id, TaskState.RUNNING),)))
            left -= 1
    return merged(plans)


def _may_double(state: ClusterState, turnover: Turnover) -> bool:
    """Whether the slot has one old task that runs and drains, and a new one that is prepared, and both may run."""
    if len(turnover.old) > 1 or turnover.new.status.state is not TaskState.READY:
        return False
    (old,) = turnover.old
    if old.endpoint is not EndpointState.DRAINING or old.status.state is not TaskState.RUNNING:
        return False
    both = (old, turnover.new)
    return switches_for(state, old).early_start and all(is_interchangeable(state, task) for task in both)
