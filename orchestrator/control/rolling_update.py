"""Rolling updates and rollbacks: which slot is replaced when, and what a failure means for the others.

The table STEPS leads each slot through its phases, one step per call. The phase is derived from `situation.state`
alone, so a new leader continues where the old one stopped. Unlike in swarm mode (moby#28312), a stop-first replacement
is prepared (image pulled, container created) before the old task is withdrawn. If it cannot be prepared, the old task
stays. `restart` starts the prepared task once the old one has ended, so that a paused update leaves no slot empty.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto

from msgspec import Struct

from orchestrator.control import update_failures
from orchestrator.control.overlap import must_wait
from orchestrator.control.placement import is_current
from orchestrator.control.plan import NOTHING, Plan, Situation, earliest, merged
from orchestrator.control.restart import attempts_with, should_restart
from orchestrator.control.scheduler.scheduler import would_fit
from orchestrator.control.slots import (
    Slot,
    has_ended_by_itself,
    is_global,
    is_lost,
    is_replicated,
    is_serving,
    new_task,
    retry_at,
    slots_of,
)
from orchestrator.control.update_failures import Update, failed_attempt, is_made_during
from orchestrator.model.service import FailureAction, Service, UpdateOrder, UpdateState, UpdateStatus
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState, SetUpdateStatus
from orchestrator.state.cluster_state import ClusterState


class Phase(Enum):
    """How far a slot has come towards the service's present spec."""

    OUTDATED = auto()
    """It has only old tasks, and waits for its turn."""
    PREPARING = auto()
    """A new task is being prepared beside the old one, and is not to start yet."""
    PREPARED = auto()
    """The new task could start now; the old one still runs."""
    STARTING = auto()
    """The new task is to run; the old one, if any, still serves."""
    STARTED = auto()
    """The new task runs beside the old one."""
    CURRENT = auto()
    """No old task is left."""


class Progress(Struct, frozen=True):
    """A slot during an update."""

    slot: Slot
    phase: Phase
    new: Task | None
    """The live task of the present spec."""
    old: tuple[Task, ...]
    """Wanted tasks of other specs."""


Step = Callable[[Situation, Update, Progress], Plan]


def reconcile(situation: Situation) -> Plan:
    """Advance every running update by one step per slot, and resume those that left out a node."""
    return merged(
        _reconcile_service(situation, service)
        for service in situation.services
        if is_replicated(service) or is_global(service)
    )


def _reconcile_service(situation: Situation, service: Service) -> Plan:
    status = service.update_status
    if status is not None and status.state.is_active:
        return _advance(situation, service, status)
    return _catch_up(situation, service) if is_global(service) else NOTHING


def _catch_up(situation: Situation, service: Service) -> Plan:
    """Update again when a node that was left out takes tasks again (swarmkit's `global.go`)."""
    last = service.update_status
    behind = (
        slot.live and not any(is_current(situation.state, service, task) for task in slot.live)
        for slot in slots_of(situation.state, service)
        if not _is_closed(situation.state, service, slot) and not _was_given_up(service, slot)
    )
    if (last is not None and last.state.is_paused) or not any(behind):
        return NOTHING
    status = UpdateStatus(UpdateState.UPDATING, started_at=situation.now, message="update in progress")
    return Plan((SetUpdateStatus(service.id, service.spec_version, status),))


def _was_given_up(service: Service, slot: Slot) -> bool:
    """Whether the last update kept the slot's old task, because the new one failed and had no attempts left."""
    last = service.update_status
    if last is None or last.completed_at is None:
        return False
    tried = [task for task in slot.tasks if is_made_during(last, service, task)]
    return bool(tried) and has_ended_by_itself(tried[-1]) and not should_restart(tried[-1], last.completed_at)


def _advance(situation: Situation, service: Service, status: UpdateStatus) -> Plan:
    config = service.update_in_force
    update = Update(service, status, config, tuple(slots_of(situation.state, service)))
    verdict = update_failures.judge(situation.state, update)
    if verdict is not None:
        return Plan((verdict,))
    slots = (classify(situation.state, update, slot) for slot in update.slots)
    progress = [item for item in slots if not _is_left_out(situation.state, update, item)]
    steps = [STEPS[item.phase, config.order](situation, update, item) for item in progress]
    return merged((*steps, _begin(situation, update, progress), _complete(situation, update, progress)))


def _is_given_up(situation: Situation, update: Update, item: Progress) -> bool:
    """Whether the restart policy allows the slot no further attempt. Then the old task goes on serving."""
    failed = failed_attempt(update, item.slot)
    return item.phase is Phase.OUTDATED and failed is not None and not should_restart(failed, situation.now)


def _is_left_out(state: ClusterState, update: Update, item: Progress) -> bool:
    """Whether the slot's node takes no tasks and has no new one yet. Waiting for it would never end."""
    is_placed = item.new is not None and item.new.status.state >= TaskState.ASSIGNED
    return item.phase is not Phase.CURRENT and not is_placed and _is_closed(state, update.service, item.slot)


def _is_closed(state: ClusterState, service: Service, slot: Slot) -> bool:
    """Whether the slot is the node of a global service, and takes no tasks now."""
    node = state.nodes.get(str(slot.key)) if is_global(service) else None
    return node is not None and not node.accepts_tasks


def classify(state: ClusterState, update: Update, slot: Slot) -> Progress:
    """The slot's phase: by its tasks, and by their nodes if only the placement has changed."""
    version = update.service.spec_version
    old = tuple(task for task in slot.wanted if task.spec_version != version)
    new = next((task for task in reversed(slot.live) if task.spec_version == version), None)
    if new is None:
        # Once there is a new task, the replacement goes on, even if the old one would be allowed to stay by now.
        old = tuple(task for task in old if not is_current(state, update.service, task))
        needs_nothing = not old and is_current(state, update.service, slot.latest)
        return Progress(slot, Phase.CURRENT if needs_nothing else Phase.OUTDATED, None, old)
    if not old:
        return Progress(slot, Phase.STARTING if _is_coming_up(update, slot, new) else Phase.CURRENT, new, old)
    if new.desired_state is TaskState.READY:
        is_ready = new.status.state >= TaskState.READY
        return Progress(slot, Phase.PREPARED if is_ready else Phase.PREPARING, new, old)
    return Progress(slot, Phase.STARTED if is_serving(new) else Phase.STARTING, new, old)


def _is_coming_up(update: Update, slot: Slot, new: Task) -> bool:
    """Whether the slot's only task is about to run. Until it does, the slot counts as being replaced.

    An earlier update with the same tasks may have made it. A task that waits for a node for other reasons does not
    count, nor does a slot that has failed before: neither may hold up the update for ever.
    """
    if new.status.state is TaskState.RUNNING or failed_attempt(update, slot):
        return False
    follows = any(not task.status.state.is_terminal for task in slot.tasks[: slot.tasks.index(new)])
    return update.has_made(new) or new.status.state >= TaskState.ASSIGNED or follows


# Steps -----------------------------------------------------------------------------------------------------


def _nothing(situation: Situation, update: Update, progress: Progress) -> Plan:
    return Plan()


def _stop_old(situation: Situation, update: Update, progress: Progress) -> Plan:
    return Plan(tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in progress.old))


def _stop_old_in_time(situation: Situation, update: Update, progress: Progress) -> Plan:
    """A second attempt waits for the restart delay. The old task serves until then."""
    if progress.new and progress.new.not_before > situation.now:
        return Plan(wake_at=progress.new.not_before)
    return _stop_old(situation, update, progress)


def _start_new(situation: Situation, update: Update, progress: Progress) -> Plan:
    if progress.new is None:
        return Plan()
    if progress.new.not_before > situation.now:
        return Plan(wake_at=progress.new.not_before)
    return Plan((SetDesiredState(progress.new.id, TaskState.RUNNING), *_stop_idle(progress)))


def _stop_what_stands_in_the_way(situation: Situation, update: Update, progress: Progress) -> Plan:
    """Stop-first: stop idle old tasks now, and serving ones only if the new task cannot be placed beside them.

    The new task may be wanted RUNNING already, if it was made while the order was start-first.
    """
    new = progress.new
    if new and new.status.is_unplaceable:
        leaving = frozenset(task.id for task in progress.old)
        if would_fit(situation, new, without=leaving):
            return _stop_old(situation, update, progress)
    return Plan(tuple(_stop_idle(progress)))


def _stop_idle_old(situation: Situation, update: Update, progress: Progress) -> Plan:
    return Plan(tuple(_stop_idle(progress)))


def _stop_idle(progress: Progress) -> list[Action]:
    return [SetDesiredState(task.id, TaskState.SHUTDOWN) for task in progress.old if not is_serving(task)]


def _keep_one_old(situation: Situation, update: Update, progress: Progress) -> Plan:
    """An update that was replaced by another may have left two old tasks. Keep the one that serves."""
    live = [task for task in progress.old if task.is_live]
    best = max(live, key=lambda task: (is_serving(task), task.status.state), default=None)
    return Plan(tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in live if task is not best))


_STOP, _START = UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST

STEPS: Mapping[tuple[Phase, UpdateOrder], Step] = {
    (Phase.OUTDATED, _STOP): _keep_one_old,
    (Phase.OUTDATED, _START): _keep_one_old,
    (Phase.PREPARING, _STOP): _stop_what_stands_in_the_way,
    (Phase.PREPARING, _START): _start_new,
    (Phase.PREPARED, _STOP): _stop_old_in_time,
    (Phase.PREPARED, _START): _start_new,
    (Phase.STARTING, _STOP): _stop_what_stands_in_the_way,
    (Phase.STARTING, _START): _stop_idle_old,
    (Phase.STARTED, _STOP): _stop_old,
    (Phase.STARTED, _START): _stop_old,
    (Phase.CURRENT, _STOP): _nothing,
    (Phase.CURRENT, _START): _nothing,
}
"""What to do next for a slot in a phase. `_begin` takes up OUTDATED slots, as far as parallelism allows."""


# The whole service -----------------------------------------------------------------------------------------


def _begin(situation: Situation, update: Update, progress: list[Progress]) -> Plan:
    """Take up outdated slots while fewer than `parallelism` are under way or waiting for `delay`."""
    outdated = [item for item in progress if item.phase is Phase.OUTDATED and not _is_given_up(situation, update, item)]
    if not outdated:
        return Plan()
    resting_until = [
        until for item in progress if (until := _resting_until(update, item)) is not None and until > situation.now
    ]
    under_way = sum(_is_under_way(update, item) and not _lacks_room(situation, update, item) for item in progress)
    free = _limit(update, len(progress)) - len(resting_until) - under_way
    wake_at = earliest(resting_until)
    actions: list[Action] = []
    for item in sorted(outdated, key=lambda item: _urgency(update, item)):
        if free <= 0:
            break
        failed = failed_attempt(update, item.slot)
        if failed and retry_at(failed) > situation.now:
            wake_at = earliest((wake_at, retry_at(failed)))
            continue
        actions.append(CreateTask(_made_for(situation, update, item)))
        free -= 1
    return Plan(tuple(actions), wake_at)


def _limit(update: Update, slots: int) -> int:
    """How many slots may be under way. If the service has clients, one slot is left to serve them where possible.

    Swarm mode would replace all slots at once if stop-first has a parallelism of 0 or as many as there are. Then no
    task serves until the first new one is ready.
    """
    limit = update.config.parallelism or slots
    has_clients = bool(update.service.spec.ports or update.service.spec.task.networks)
    if update.config.order is UpdateOrder.STOP_FIRST and has_clients and slots > 1:
        return min(limit, slots - 1)
    return limit


def _urgency(update: Update, item: Progress) -> tuple[bool, bool]:
    """The order of slots: first those where no task serves, last those that failed before, lest they block others."""
    return failed_attempt(update, item.slot) is not None, any(is_serving(task) for task in item.old)


def _made_for(situation: Situation, update: Update, item: Progress) -> Task:
    # The new task waits for the old one even if that is already leaving.
    is_after = update.config.order is UpdateOrder.STOP_FIRST and any(
        not task.status.state.is_terminal and not is_lost(situation.state, task) for task in item.slot.tasks
    )
    # A task that failed its health check counts as ended, but its container may still run.
    is_after = is_after or must_wait(situation.state, update.service, item.slot.key)
    desired = TaskState.READY if is_after else TaskState.RUNNING
    failed = failed_attempt(update, item.slot)
    attempts = attempts_with(failed, situation.now) if failed else ()
    return new_task(update.service, item.slot.key, situation.new_id, desired, restarts=attempts)


def _is_under_way(update: Update, item: Progress) -> bool:
    if item.phase in (Phase.OUTDATED, Phase.CURRENT):
        return False
    # If failures are tolerated, a slot that keeps failing must not hold up the others.
    return bool(item.old) or failed_attempt(update, item.slot) is None


def _lacks_room(situation: Situation, update: Update, item: Progress) -> bool:
    """Whether a global service's node has no room for the new task, even without the old. Others need not wait for it.

    Swarm mode waits, and one full node keeps the service from being updated on all others.
    """
    new = item.new
    if not is_global(update.service) or not item.old or new is None or not new.status.is_unplaceable:
        return False
    leaving = frozenset(task.id for task in item.old)
    return not would_fit(situation, new, without=leaving)


def _resting_until(update: Update, item: Progress) -> float | None:
    if item.phase is not Phase.CURRENT or item.new is None or not update.has_made(item.new):
        return None
    return item.new.running_since + update.config.delay


def _complete(situation: Situation, update: Update, progress: list[Progress]) -> Plan:
    """After the last slot, the update counts as completed when one more `monitor` has passed.

    If failures are tolerated, it completes even if some slots keep their old tasks. Its message says so.
    """
    given_up = sum(_is_given_up(situation, update, item) for item in progress)
    if sum(item.phase is not Phase.CURRENT for item in progress) > given_up:
        return Plan()
    watched_until = max((update_failures.watched_until(update, item.slot) for item in progress), default=0.0)
    if update.config.failure_action is not FailureAction.CONTINUE and watched_until > situation.now:
        return Plan(wake_at=watched_until)
    is_rollback = update.status.state is UpdateState.ROLLBACK_STARTED
    message = "rollback completed" if is_rollback else "update completed"
    if given_up:
        message += f"; {given_up} of {len(progress)} tasks were kept because their replacements failed"
    completed = UpdateStatus(
        state=UpdateState.ROLLBACK_COMPLETED if is_rollback else UpdateState.COMPLETED,
        started_at=update.status.started_at,
        completed_at=situation.now,
        message=message,
        failed_task_ids=update.status.failed_task_ids,
    )
    return Plan((SetUpdateStatus(update.service.id, update.service.spec_version, completed),))
