"""Finds which tasks an update or a rollback replaced, and groups these replacements by their version. Pure."""

from __future__ import annotations

import bisect
import dataclasses
import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.checks.policy.history import History, Revision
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
    revision: Revision
    """The service when its new task was created."""
    policies: frozenset[UpdatePolicy] = frozenset()
    """The policies of its version from the poll before that until it began. It may follow any of them."""

    @property
    def parallelism(self) -> int:
        limits = {policy.parallelism for policy in self.policies}
        return 0 if 0 in limits else max(limits)

    @property
    def slot(self) -> str:
        return self.old.slot


@dataclasses.dataclass
class Rollout:
    """The time in which a service asked for one version: an update or a rollback, with any scaling during it."""

    revisions: Sequence[Revision]
    updates: list[SlotUpdate] = dataclasses.field(default_factory=list)


class Revisions:
    """Looks up the revisions of a service by time."""

    def __init__(self, revisions: Sequence[Revision]) -> None:
        self._revisions = revisions
        self._times = [revision.time for revision in revisions]

    def at(self, time: float) -> Revision:
        """Return the revision that was read together with the poll of the tasks at this time, or before it."""
        return self._revisions[max(bisect.bisect_right(self._times, time) - 1, 0)]

    def before(self, time: float) -> Revision:
        return self._revisions[max(bisect.bisect_left(self._times, time) - 1, 0)]

    def between(self, since: float, until: float) -> Sequence[Revision]:
        """Return the revisions that may have been in force from the poll before `since` until that of `until`."""
        first = max(bisect.bisect_left(self._times, since) - 1, 0)
        return self._revisions[first : max(bisect.bisect_right(self._times, until), first + 1)]


def rollouts_of(history: History, slots: Sequence[Sequence[TaskLife]]) -> tuple[list[Rollout], int]:
    """Return the rollouts, and the number of replacements whose policy no poll of the service has shown."""
    revisions = Revisions(history.revisions)
    rollouts = [Rollout(list(own)) for _, own in itertools.groupby(history.revisions, lambda each: each.version)]
    by_revision = {id(revision): rollout for rollout in rollouts for revision in rollout.revisions}
    unknown = 0
    for tasks in slots:
        for update in _slot_updates(tasks, revisions):
            seen = update.new.created.latest
            candidates = revisions.between(seen, seen)
            is_updating = any(each.is_in_progress for each in candidates)
            if seen < history.began or (update.new.version == update.old.version and not is_updating):
                continue
            if update.revision.version != update.new.version:
                unknown += 1
                continue
            own = (each for each in revisions.between(seen, update.began.latest) if each.version == update.new.version)
            skipped = candidates[-1].skipped_policies(candidates[0], update.new.version)
            policies = frozenset([update.revision.policy, *(each.policy for each in own), *skipped])
            by_revision[id(update.revision)].updates.append(dataclasses.replace(update, policies=policies))
    return rollouts, unknown


def _slot_updates(tasks: Sequence[TaskLife], revisions: Revisions) -> Iterator[SlotUpdate]:
    """Yield the first attempt of each version to replace the slot's serving task. Later ones are restarts."""
    old = None
    latest: SlotUpdate | None = None
    for number, task in enumerate(tasks):
        if old is not None and _was_replaced(old, task) and not (latest and _repeats(latest, old, task)):
            seen = task.created.latest
            revision = revisions.at(seen) if revisions.at(seen).version == task.version else revisions.before(seen)
            if update := _slot_update(old, tasks[number:], revision):
                latest = update
                yield update
        if _has_taken_over(old, task):
            old = task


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
    return task.has_failed and not task.running.has_come and old.withdrawn.latest == task.ended.latest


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


def _slot_update(old: TaskLife, later: Sequence[TaskLife], revision: Revision) -> SlotUpdate | None:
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
    return SlotUpdate(old, new, began, ended, last, later, revision)
