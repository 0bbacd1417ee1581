"""Finds which tasks an update or a rollback replaced, and the policies that may apply to each. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.checks.policy.history import History, Revision, around, between
from pytest_swarm.checks.policy.moments import CERTAINLY, REACTION_SECONDS, Moment, first_of
from pytest_swarm.checks.policy.tasks import TaskLife
from pytest_swarm.cluster.services.service_spec import UpdatePolicy


@dataclasses.dataclass(frozen=True, eq=False)
class SlotUpdate:
    """The replacement of a serving task. It lasts until a new task runs or fails, or is no longer wanted."""

    old: TaskLife
    new: TaskLife
    began: Moment
    ended: Moment
    last: TaskLife
    """The task that ended it. It is not `new` if a later update has superseded that."""
    later: Sequence[TaskLife]
    """All tasks of the slot from `new` on."""
    policies: frozenset[UpdatePolicy]
    """The policies of its version from the origin of `new` until it began. It may follow any of them."""

    @property
    def revision(self) -> Revision:
        return self.new.origin[-1]

    @property
    def parallelism(self) -> int:
        limits = {policy.parallelism for policy in self.policies}
        return 0 if 0 in limits else max(limits)


def updates_of(history: History, tasks: Sequence[TaskLife]) -> Iterator[SlotUpdate]:
    """Yield the first attempt of each version to replace a slot's serving task. Later ones are restarts."""
    old = None
    latest: SlotUpdate | None = None
    for number, task in enumerate(tasks):
        is_new = old is not None and _was_replaced(old, task) and not (latest and _repeats(latest, old, task))
        if old is not None and is_new and (update := _slot_update(history, old, tasks[number:])):
            latest = update
            if task.created.latest >= history.began and _was_asked_for(history, update):
                yield update
        if _has_taken_over(old, task):
            old = task


def _was_asked_for(history: History, update: SlotUpdate) -> bool:
    """Without an update, a task of the same version has moved for a reason that no poll has shown."""
    shown = around(history.revisions, update.new.created.latest)
    has_begun = shown[-1].state != "" and shown[-1].request != shown[0].request
    return update.new.version != update.old.version or has_begun or any(each.is_in_progress for each in shown)


def _has_taken_over(old: TaskLife | None, task: TaskLife) -> bool:
    """Whether the task became the slot's serving one. It did not if the old one has outlasted it."""
    if old is None:
        return task.has_served
    if task.has_served:
        return not CERTAINLY.is_before(task.left, old.left)
    # Its node was killed just as it began to run, and the orchestrator has stopped the old one for it.
    if task.running.has_come and task.killed <= task.running.latest:
        return old.withdrawn.has_come and old.withdrawn.earliest <= task.running.latest + REACTION_SECONDS
    # It may have run, replaced the old one and crashed, all between two polls.
    return task.earliest_run.has_come and not task.running.has_come and old.withdrawn.latest == task.ended.latest


def _was_replaced(old: TaskLife, new: TaskLife) -> bool:
    """Whether the new task was created for a serving one, and not because that crashed or lost its node."""
    seen = new.created.latest
    return old.withdrawn.latest >= seen and not old.was_excused_by(seen)


def _repeats(update: SlotUpdate, old: TaskLife, task: TaskLife) -> bool:
    """Whether the task is part of a replacement that has begun, or a restart of its new task."""
    is_part = task.created.latest <= update.last.created.latest
    is_restart = task.version == update.last.version and not _is_superseded(update.last)
    return update.old.id == old.id and (is_part or is_restart)


def _is_superseded(task: TaskLife) -> bool:
    """Whether a later update has withdrawn the task while it was still starting."""
    return task.was_stopped_by_update and not (task.running.has_come or task.timed_out.has_come)


def _passes_on(old: TaskLife, task: TaskLife, following: TaskLife) -> bool:
    """Whether a later update has superseded a task in the middle of a replacement, which then goes on."""
    has_begun = task.started.has_come or old.withdrawn.latest <= task.withdrawn.latest
    seen = following.created.latest
    # If the old task must leave anyway, its successor is no longer the update's.
    is_move = old.withdrawn.latest >= seen and old.was_excused_by(seen)
    return has_begun and _is_superseded(task) and seen <= task.withdrawn.latest and not is_move


def _slot_update(history: History, old: TaskLife, later: Sequence[TaskLife]) -> SlotUpdate | None:
    """Return None if the new task was only prepared."""
    new = last = later[0]
    started = new.started
    for following in itertools.islice(later, 1, None):
        if not _passes_on(old, last, following):
            break
        last = following
        started = first_of(started, last.started)
    ended = first_of(last.running, last.timed_out, last.left)
    if new.has_failed:
        started = first_of(started, new.ended)
    began = started
    if old.was_stopped_by_update:
        # Without polls, the withdrawal lies between the creation of the new task and the exit of the old one.
        withdrawn = Moment(max(old.withdrawn.earliest, new.created.earliest), old.left.latest)
        old = dataclasses.replace(old, withdrawn=withdrawn)
        began = first_of(started, withdrawn)
    elif old.left.latest <= started.latest:
        return None  # the new task has filled a slot that was empty
    # A node that is cut off may start a task long after its withdrawal.
    ran_while_wanted = last.running.has_come and last.running.latest <= last.withdrawn.latest
    was_in_time = began.latest < ended.latest or ran_while_wanted or last.has_failed
    if not (began.has_come and was_in_time):
        return None
    meanwhile = [each for each in between(history.revisions, new.created.latest, began.latest) if each.is_in_progress]
    shown = around(history.revisions, new.created.latest)
    policies = [each.policy for each in (*new.origin[-1:], *meanwhile) if each.version == new.version]
    skipped = shown[-1].skipped_policies(shown[0], new.version)
    return SlotUpdate(old, new, began, ended, last, later, frozenset([*policies, *skipped]))
