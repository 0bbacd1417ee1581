"""Finds which tasks an update or a rollback replaced, and groups these replacements by their version. Pure."""

from __future__ import annotations

import bisect
import dataclasses
import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.checks.policy.tasks import Moment, TaskLife, first_of
from pytest_swarm.cluster.services.service_spec import UpdatePolicy

_DEFAULT_MONITOR_SECONDS = 5.0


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
    """The service when it began."""

    @property
    def slot(self) -> str:
        return self.old.slot


@dataclasses.dataclass
class Rollout:
    """The time in which a service asked for one version: an update or a rollback, with any scaling during it."""

    revisions: Sequence[Revision]
    updates: list[SlotUpdate] = dataclasses.field(default_factory=list)

    @property
    def policy(self) -> UpdatePolicy:
        """The most lenient of the policies under which its replacements began. Without one order, `order` is empty."""
        policies = {update.revision.policy for update in self.updates}
        orders = {policy.order for policy in policies}
        actions = {policy.failure_action for policy in policies}
        parallelisms = {policy.parallelism for policy in policies}
        return UpdatePolicy(
            order=orders.pop() if len(orders) == 1 else "",
            parallelism=0 if 0 in parallelisms else max(parallelisms),
            delay_seconds=min(policy.delay_seconds for policy in policies),
            monitor_seconds=min(policy.monitor_seconds or _DEFAULT_MONITOR_SECONDS for policy in policies),
            failure_action=actions.pop() if len(actions) == 1 else "",
            max_failure_ratio=max(policy.max_failure_ratio for policy in policies),
        )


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


def rollouts_of(history: History, slots: Sequence[Sequence[TaskLife]]) -> tuple[list[Rollout], int]:
    """Return the rollouts, and the number of replacements whose policy no poll of the service has shown."""
    revisions = Revisions(history.revisions)
    rollouts = [Rollout(list(own)) for _, own in itertools.groupby(history.revisions, lambda each: each.version)]
    by_revision = {id(revision): rollout for rollout in rollouts for revision in rollout.revisions}
    unknown = 0
    for tasks in slots:
        for old, later in _successions(tasks):
            new = later[0]
            seen = new.created.latest
            candidates = (revisions.at(seen), revisions.before(seen))
            revision = next((each for each in candidates if each.version == new.version), None)
            is_updating = any(each.is_in_progress for each in candidates)
            if seen < history.began or (new.version == old.version and not is_updating):
                continue
            if revision is None or candidates[0].skips_one_after(candidates[1]):
                unknown += 1
            elif update := _slot_update(old, later, revision):
                by_revision[id(revision)].updates.append(update)
    return rollouts, unknown


def _successions(tasks: Sequence[TaskLife]) -> Iterator[tuple[TaskLife, Sequence[TaskLife]]]:
    """Yield each task that was serving when its slot got a new task, with the tasks from that one on."""
    old = None
    for number, task in enumerate(tasks):
        if old is not None and _was_replaced(old, task):
            previous = tasks[number - 1]
            is_restart = previous is not old and previous.version == task.version
            continues = previous is not old and _passes_on(old, previous, task)
            if not (is_restart or continues):
                yield old, tasks[number:]
        if task.has_served:
            old = task


def _was_replaced(old: TaskLife, new: TaskLife) -> bool:
    """Whether the new task was created for a serving one, and not because that crashed or lost its node."""
    seen = new.created.latest
    return old.withdrawn.latest >= seen and not (old.was_lost_by(seen) or old.is_excused)


def _passes_on(old: TaskLife, task: TaskLife, following: TaskLife) -> bool:
    """Whether a later update has superseded a task in the middle of a replacement, which then goes on."""
    has_begun = task.started.has_come or old.withdrawn.latest < task.withdrawn.latest
    is_superseded = task.withdrawn.has_come and not (task.running.has_come or task.has_failed or task.is_excused)
    return has_begun and is_superseded and following.created.latest <= task.withdrawn.latest


def _slot_update(old: TaskLife, later: Sequence[TaskLife], revision: Revision) -> SlotUpdate | None:
    """Return None if the new task was only prepared."""
    new = last = later[0]
    started = new.started
    for following in itertools.islice(later, 1, None):
        if not _passes_on(old, last, following):
            break
        last = following
        started = first_of(started, last.started)
    ended = first_of(last.running, last.left)
    if new.has_failed:
        started = first_of(started, new.ended)
    # Without polls, the withdrawal lies between the creation of the new task and the exit of the old one.
    withdrawn = Moment(max(old.withdrawn.earliest, new.created.earliest), old.left.latest)
    began = first_of(started, withdrawn) if old.withdrawn.has_come else started
    was_in_time = began.latest < ended.latest or last.running.has_come or last.has_failed
    if not (began.has_come and was_in_time):
        return None
    if old.withdrawn.has_come:
        old = dataclasses.replace(old, withdrawn=withdrawn)
    return SlotUpdate(old, new, began, ended, last, later, revision)
