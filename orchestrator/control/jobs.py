"""Jobs: tasks that run to completion. A replicated job has a total and a concurrency, a global job one task per node.

Every update of the service begins another iteration, which runs the job again; tasks of earlier iterations are stopped.
Within an iteration a completed task is never repeated; a failed one is, by its restart policy. Follows swarmkit's
`manager/orchestrator/jobs`; there slots are counted from 0, here from 1.
"""

import itertools
from collections.abc import Iterator

from orchestrator.control.constraints import node_can_run, node_keeps
from orchestrator.control.overlap import held_slots, must_wait
from orchestrator.control.placement import is_kept_by_pause
from orchestrator.control.plan import Plan, Situation, merged
from orchestrator.control.restart import is_unfinished, replacement, should_restart
from orchestrator.control.slots import Slot, SlotKey, by_slot, has_ended_by_itself, is_lost, new_task
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceMode
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState


def reconcile(situation: Situation) -> Plan:
    """Stop earlier iterations, replace failed and lost tasks, and start the next ones."""
    return merged(_reconcile_job(situation, service) for service in situation.services if service.spec.is_job)


def _reconcile_job(situation: Situation, service: Service) -> Plan:
    ended = Plan(tuple(_end_earlier_iterations(situation, service)))
    tasks = situation.state.tasks_of_service(service.id)
    slots = by_slot(task for task in tasks if task.job_iteration == service.job_iteration)
    tended = [_tend(situation, service, slot) for slot in slots]
    return merged((ended, *tended, Plan(tuple(_begin(situation, service, slots)))))


def _end_earlier_iterations(situation: Situation, service: Service) -> Iterator[Action]:
    for task in situation.state.tasks_of_service(service.id):
        if task.job_iteration == service.job_iteration or not task.is_wanted:
            continue
        # Tasks that have ended stay as history.
        yield SetDesiredState(task.id, TaskState.SHUTDOWN if task.status.state.is_terminal else TaskState.REMOVE)


def _is_completed(slot: Slot) -> bool:
    """Whether any of its tasks has done the work, even one that was to be replaced."""
    return any(task.status.state is TaskState.COMPLETE for task in slot.tasks)


def _tend(situation: Situation, service: Service, slot: Slot) -> Plan:
    """Replace the slot's latest task if it cannot complete any more; start a replacement whose delay is over."""
    task = slot.latest
    is_everywhere = service.spec.mode is ServiceMode.GLOBAL_JOB
    if task.status.state is TaskState.COMPLETE:
        return Plan()
    if not task.is_wanted:
        return _remove_all(slot) if is_everywhere and _was_stopped(task) and not _is_completed(slot) else Plan()
    if _is_completed(slot) and (task.desired_state is TaskState.READY or task.status.state.is_terminal):
        # The task before it finished after all. That one stays as the slot's latest, so the reaper keeps it.
        return Plan((SetDesiredState(task.id, TaskState.REMOVE),))
    if is_everywhere and _must_leave(situation, service, task):
        is_begun = TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING
        if is_begun and task.desired_state is not TaskState.READY:
            # It may still complete before it is stopped. Then it stays, and the node need not run it again.
            return Plan((SetDesiredState(task.id, TaskState.SHUTDOWN),))
        return _remove_all(slot)
    if task.status.state.is_terminal or is_lost(situation.state, task):
        stop = SetDesiredState(task.id, TaskState.SHUTDOWN)
        if not should_restart(task, situation.now):
            return Plan((stop,))
        return Plan((CreateTask(_for_job(service, replacement(situation, service, slot.key, task))), stop))
    if task.status.state >= TaskState.ASSIGNED and not node_keeps(situation.state.nodes.get(task.node_id), task.spec):
        # Its node is drained or no longer matches. That is no failure, and costs no attempt.
        again = new_task(service, slot.key, situation.new_id, TaskState.READY, restarts=task.restarts)
        return Plan((CreateTask(_for_job(service, again)), SetDesiredState(task.id, TaskState.SHUTDOWN)))
    if task.desired_state is TaskState.READY:
        if task.not_before > situation.now:
            return Plan(wake_at=task.not_before)
        if must_wait(situation.state, service, slot.key, but=task):
            return Plan()
        return Plan((SetDesiredState(task.id, TaskState.COMPLETE),))
    return Plan()


def _was_stopped(task: Task) -> bool:
    """Whether an unwanted task has ended because its node was to run it no more, and not because it was given up.

    Then it may have failed, too: its container ends with the power of its node. Like a task that was lost with its
    node, such a one uses up no attempt.
    """
    if has_ended_by_itself(task):
        was_told = 0 < task.withdrawn_at < task.state_since
        return is_unfinished(task) if was_told else should_restart(task, task.state_since)
    return task.status.state in (TaskState.SHUTDOWN, TaskState.ORPHANED)


def _remove_all(slot: Slot) -> Plan:
    """Remove every attempt. Otherwise the node would get no task when it comes back."""
    return Plan(tuple(SetDesiredState(attempt.id, TaskState.REMOVE) for attempt in slot.tasks))


def _must_leave(situation: Situation, service: Service, task: Task) -> bool:
    node = situation.state.nodes.get(task.node_id)
    return not (node_can_run(node, service.spec.task) or is_kept_by_pause(node, service, [task]))


def _begin(situation: Situation, service: Service, slots: list[Slot]) -> Iterator[Action]:
    keys = _global_keys(situation, service) if service.spec.mode is ServiceMode.GLOBAL_JOB else _turns(service, slots)
    taken, held = {slot.key for slot in slots}, held_slots(situation.state, service)
    for key in keys:
        if key not in taken:
            wish = TaskState.READY if key in held else TaskState.COMPLETE
            yield CreateTask(_for_job(service, new_task(service, key, situation.new_id, wish)))


def _global_keys(situation: Situation, service: Service) -> list[SlotKey]:
    nodes = situation.state.nodes.values()
    return [node.id for node in nodes if node.accepts_tasks and node_can_run(node, service.spec.task)]


def _turns(service: Service, slots: list[Slot]) -> list[SlotKey]:
    """Slots to start now: the lowest that never started, as far as `max_concurrent` allows."""
    at_a_time = 1 if service.spec.max_concurrent is None else service.spec.max_concurrent
    total = at_a_time if service.spec.total_completions is None else service.spec.total_completions
    taken = {slot.key for slot in slots}
    free = (number for number in range(1, total + 1) if number not in taken)
    under_way = sum(_is_under_way(slot) for slot in slots)
    return list(itertools.islice(free, max(at_a_time - under_way, 0)))


def _is_under_way(slot: Slot) -> bool:
    """Whether the slot counts against `max_concurrent`.

    A failed task counts as long as it is wanted, for this plan replaces it. After that nothing will.
    """
    return bool(slot.live) or (slot.latest.is_wanted and slot.latest.status.state is not TaskState.COMPLETE)


def _for_job(service: Service, task: Task) -> Task:
    desired = TaskState.READY if task.desired_state is TaskState.READY else TaskState.COMPLETE
    return replace(task, desired_state=desired, job_iteration=service.job_iteration)
