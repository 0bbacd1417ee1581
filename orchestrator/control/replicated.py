"""Replicated services: as many slots as the spec requests, each with one task.

This module only counts slots. `restart` replaces terminated tasks, and `rolling_update` outdated ones.
"""

from collections.abc import Iterator
from itertools import count, islice

from orchestrator.control.overlap import blocked_slots
from orchestrator.control.placement import may_stay
from orchestrator.control.plan import Plan, ReconcileContext, planned
from orchestrator.control.slots import Slot, is_lost, is_replicated, missed_readiness_timeout, new_task, slots_of
from orchestrator.model.service import Service
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState
from orchestrator.state.cluster_state import ClusterState


def reconcile(context: ReconcileContext) -> Plan:
    """Fill missing slots, lowest number first; remove surplus slots and tasks."""
    services = [service for service in context.services if is_replicated(service)]
    return planned(action for service in services for action in _reconcile_service(context, service))


def _reconcile_service(context: ReconcileContext, service: Service) -> Iterator[Action]:
    slots = slots_of(context.state, service)
    missing = service.spec.desired_replicas - len(slots)
    if missing > 0:
        yield from _fill(context, service, slots, missing)
    elif missing < 0:
        kept = _by_priority(slots)[: service.spec.desired_replicas]
        kept_keys = {slot.key for slot in kept}
        for slot in slots:
            if slot.key not in kept_keys:
                yield from (SetDesiredState(task.id, TaskState.REMOVE) for task in slot.tasks)
        slots = [slot for slot in slots if slot.key in kept_keys]
    for slot in slots:
        yield from _stop_duplicates(context.state, service, slot)


def _fill(context: ReconcileContext, service: Service, slots: list[Slot], missing: int) -> Iterator[Action]:
    taken, blocked = {slot.key for slot in slots}, blocked_slots(context.state, service)
    free = (number for number in count(1) if number not in taken)
    for number in islice(free, missing):
        desired = TaskState.READY if number in blocked else TaskState.RUNNING
        yield CreateTask(new_task(service, number, context.new_id, desired))


def _by_priority(slots: list[Slot]) -> list[Slot]:
    """Sort slots by priority in a scale-down: running, then node balance, then lowest number (swarmkit's `slot.go`)."""
    by_running = sorted(slots, key=lambda slot: (not _runs(slot), slot.key))
    on_node: dict[str, int] = {}
    ranked: list[tuple[bool, int, int, Slot]] = []
    for position, slot in enumerate(by_running):
        node_id = next((task.node_id for task in slot.live), "")
        rank = on_node.get(node_id, 0)
        on_node[node_id] = rank + 1
        ranked.append((not _runs(slot), rank, position, slot))
    return [slot for *_, slot in sorted(ranked, key=lambda item: item[:3])]


def _runs(slot: Slot) -> bool:
    return any(task.status.state is TaskState.RUNNING for task in slot.live)


def _stop_duplicates(state: ClusterState, service: Service, slot: Slot) -> Iterator[Action]:
    """Stop duplicates from an interrupted update or drain: a slot has one task, plus one new task during an update.

    A task on a lost or ineligible node is being replaced, and is not a duplicate. Neither is an unready new task that
    paused the update: it may be slow, and takes over when it is ready.
    """
    if len(slot.live) < 2:
        return
    status = service.update_status
    if status is not None and status.state.is_paused and any(missed_readiness_timeout(task) for task in slot.live):
        return
    reachable = [task for task in slot.live if not is_lost(state, task)]
    staying = [task for task in reachable if not task.node_id or may_stay(state, service, task)]
    if status is not None and status.state.is_active:
        # `rolling_update` handles the outdated tasks.
        staying = [task for task in staying if task.spec_version == service.spec_version]
    if len(staying) < 2:
        return

    def priority(task: Task) -> tuple[bool, bool, bool]:
        return (
            task.status.state is TaskState.RUNNING,
            task.desired_state is TaskState.RUNNING,
            task.spec_version == service.spec_version,
        )

    best = max(staying, key=priority)
    yield from (SetDesiredState(task.id, TaskState.SHUTDOWN) for task in staying if task is not best)
