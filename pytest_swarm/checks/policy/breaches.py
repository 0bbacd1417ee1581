"""What a rule reports, and the events that are its witness. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.policy import PolicyRule, TaskEvent
from pytest_swarm.checks.policy.history import Revision
from pytest_swarm.checks.policy.moments import Moment
from pytest_swarm.checks.policy.replacements import SlotUpdate
from pytest_swarm.checks.policy.tasks import TaskLife


class Breach(NamedTuple):
    rule: PolicyRule
    message: str
    time: float
    events: Sequence[TaskEvent]
    since: float
    """When the replacement began that a disturbance may have interrupted."""
    culprit: object
    """What broke the rule. It counts once, for the first rule that finds it."""
    stops_task: bool = False
    """Whether it may begin an outage."""


def setting_of(revision: Revision, name: str) -> str:
    return f"the rollback's {name}" if revision.is_rollback else name


def too_early(rule: PolicyRule, message: str, update: SlotUpdate, events: Sequence[TaskEvent], since: Moment) -> Breach:
    """Return the breach of a replacement that should not have begun yet."""
    return Breach(rule, message, update.began.latest, events, since.latest, update, stops_task=True)


def task_event(moment: Moment, task: TaskLife, subject: str, verb: str) -> TaskEvent:
    time = moment.latest if moment.has_come else moment.earliest
    return TaskEvent(time=time, text=f"{subject} of {task.slot} {verb}", task=task.id)


def report_event(revision: Revision) -> TaskEvent:
    return TaskEvent(time=revision.time, text=f"the swarm reported the state {revision.state}")


def withdrawal_event(old: TaskLife) -> TaskEvent:
    return task_event(old.withdrawn, old, "the old task", "was withdrawn")


def start_event(update: SlotUpdate) -> TaskEvent:
    if update.old.was_stopped_by_update and update.old.withdrawn.latest <= update.began.latest:
        return withdrawal_event(update.old)
    return task_event(update.began, update.new, "the new task", "started")


def end_event(update: SlotUpdate) -> TaskEvent:
    last = update.last
    if last.running.has_come:
        return task_event(update.ended, last, "the new task", "ran")
    if last.timed_out.has_come:
        return task_event(update.ended, last, "the new task", "was not ready in time")
    if last.has_failed:
        return task_event(update.ended, last, "the new task", "failed")
    return task_event(
        update.ended, last, "the new task", "was withdrawn" if update.ended.has_come else "had not run yet"
    )
