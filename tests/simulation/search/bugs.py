"""Bugs to plant in the controller, so that the checker meets histories that do break the policy."""

import contextlib

import pytest

from orchestrator.control import rolling_update, update_failures
from orchestrator.control.plan import Plan
from orchestrator.control.rolling_update import STEPS, Phase
from orchestrator.control.slots import new_task
from orchestrator.model.replacing import replace
from orchestrator.model.service import FailureAction, UpdateOrder
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateTask, SetDesiredState


def forget_a_slot_whose_task_is_starting(patch):
    patch.setattr(rolling_update, "_is_starting", lambda *_: False)


def stop_the_old_task_at_once(patch):
    patch.setitem(STEPS, (Phase.STARTING, UpdateOrder.START_FIRST), rolling_update._stop_old)


def start_the_new_task_at_once(patch):
    for phase in (Phase.PREPARING, Phase.PREPARED):
        patch.setitem(STEPS, (phase, UpdateOrder.STOP_FIRST), rolling_update._start_new)


def ignore_the_delay(patch):
    patch.setattr(rolling_update, "_delay_ends_at", lambda *_: None)


def ignore_failures(patch):
    patch.setattr(update_failures, "handle_failures", lambda *_: None)


def replace_an_updated_slot_again(patch):
    def replace_again(context, update, progress):
        if len(progress.slot.tasks) > 2 or progress.new is None:
            return Plan()
        if context.now < progress.new.running_since + 2:
            return Plan(wake_at=progress.new.running_since + 2)
        again = new_task(update.service, progress.slot.key, context.new_id, TaskState.READY)
        return Plan((CreateTask(again), SetDesiredState(progress.new.id, TaskState.SHUTDOWN)))

    patch.setitem(STEPS, (Phase.CURRENT, UpdateOrder.STOP_FIRST), replace_again)


def complete_without_the_last_slot(patch):
    complete = rolling_update._complete
    patch.setattr(
        rolling_update, "_complete", lambda context, update, progress: complete(context, update, progress[:1])
    )


def _handle_failures_with(patch, change):
    handle = update_failures.handle_failures

    def handle_wrongly(state, update):
        return handle(state, replace(update, config=change(update.config)))

    patch.setattr(update_failures, "handle_failures", handle_wrongly)


def ignore_the_ratio(patch):
    _handle_failures_with(patch, lambda config: replace(config, max_failure_ratio=0.0))


def monitor_for_a_second(patch):
    _handle_failures_with(patch, lambda config: replace(config, monitor=1.0))
    patch.setattr(update_failures, "monitored_until", lambda *_: 0.0)


def always_pause(patch):
    _handle_failures_with(patch, lambda config: replace(config, failure_action=FailureAction.PAUSE))


BUGS = (
    forget_a_slot_whose_task_is_starting,
    stop_the_old_task_at_once,
    start_the_new_task_at_once,
    ignore_the_delay,
    ignore_failures,
    replace_an_updated_slot_again,
    complete_without_the_last_slot,
    ignore_the_ratio,
    monitor_for_a_second,
    always_pause,
)


@contextlib.contextmanager
def planted(bug):
    with pytest.MonkeyPatch.context() as patch:
        bug(patch)
        yield
