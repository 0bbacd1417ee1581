"""The rules of an update policy. Pure.

Docker's documentation states them in two places: the fields of `UpdateConfig` and `RollbackConfig` in the reference of
the Engine API (version 1.45), and the steps in the tutorial "Apply rolling updates to a service".

A time is known only within an interval, so each rule takes a `Precedence`, which decides whether one moment came before
another.
"""

from __future__ import annotations

import bisect
import heapq
import itertools
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.policy import PolicyRule
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.breaches import (
    Breach,
    early_replacement,
    end_event,
    report_event,
    setting_of,
    start_event,
    task_event,
    withdrawal_event,
)
from pytest_swarm.checks.policy.failures import failure_breaches
from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.checks.policy.moments import CERTAINLY, REACTION_SECONDS, Moment, Precedence, first_of
from pytest_swarm.checks.policy.rollouts import Revisions, Rollout, SlotUpdate
from pytest_swarm.checks.policy.tasks import TaskLife
from pytest_swarm.cluster.services.service_spec import UpdatePolicy
from pytest_swarm.runtime.messages import counted

_SLOTS_SHOWN = 3


def breaches_of(
    history: History,
    operations: Sequence[Operation],
    slots: Sequence[Sequence[TaskLife]],
    rollouts: Sequence[Rollout],
    precedence: Precedence,
) -> list[Breach]:
    """Return what breaks the rules, in the order of time."""
    found = list(_parallelism(rollouts, precedence))
    found += failure_breaches(history, operations, slots, rollouts, precedence)
    for rollout in rollouts:
        found += _delay(rollout, precedence)
        found += _order(history, rollout, precedence)
        found += _once(history, rollout)
    found += _completion(history, slots, rollouts, precedence)
    found += _health(slots)
    distinct: dict[object, Breach] = {}
    for breach in found:
        distinct.setdefault(breach.culprit, breach)
    return sorted(distinct.values(), key=lambda breach: breach.time)


def _parallelism(rollouts: Sequence[Rollout], precedence: Precedence) -> Iterator[Breach]:
    """Find the slots whose replacement began while `Parallelism` others were in progress, even of an earlier update.

    The API: "Maximum number of tasks to be updated in one iteration (0 means unlimited parallelism)."
    """
    limits = {update: update.parallelism for rollout in rollouts for update in rollout.updates}
    for update, others, count in _crowded(limits, precedence, 0.0):
        setting = f"{setting_of(update.revision, 'parallelism')} is {limits[update]}"
        message = f"{setting}, but {count + 1} slots were replaced at once"
        events = [*map(start_event, others), start_event(update), *map(end_event, others)]
        yield early_replacement(PolicyRule.PARALLELISM, message, update, events, others[0])


def _delay(rollout: Rollout, precedence: Precedence) -> Iterator[Breach]:
    """Find the slots whose replacement began within `Delay` of an earlier one.

    The tutorial: "If the update to a task returns RUNNING, wait for the specified delay period then start the next
    task." With a parallelism of n, Docker has n workers, each of which waits on its own.
    """
    # A client that changes the policy, as `hold` does, ends the wait.
    by_policy: dict[tuple[UpdatePolicy, int], dict[SlotUpdate, int]] = defaultdict(dict)
    restarts = _starts_of_later_updates(rollout)
    for update in rollout.updates:
        if len(update.policies) == 1 and update.revision.policy.delay_seconds:
            number = bisect.bisect_right(restarts, update.revision.time)
            by_policy[update.revision.policy, number][update] = update.revision.policy.parallelism
    for (policy, _), limits in by_policy.items():
        for update, others, _ in _crowded(limits, precedence, policy.delay_seconds):
            waited = max(update.began.latest - others[0].ended.latest, 0.0)
            setting = f"{setting_of(update.revision, 'delay')} is {policy.delay_seconds:g} s"
            message = f"{setting}, but the next slot began after {waited:.1f} s"
            yield early_replacement(
                PolicyRule.DELAY, message, update, [*map(end_event, others), start_event(update)], others[0]
            )


def _starts_of_later_updates(rollout: Rollout) -> list[float]:
    """Return when new ports or a new placement began another update of this version, which owes no delay."""
    return [
        later.time
        for earlier, later in itertools.pairwise(rollout.revisions)
        if later.update_started != earlier.update_started and later.surroundings != earlier.surroundings
    ]


def _crowded(
    limits: dict[SlotUpdate, int], precedence: Precedence, delay: float
) -> Iterator[tuple[SlotUpdate, list[SlotUpdate], int]]:
    """Yield each replacement that exceeds its limit, with a few of those in progress, and the number of their slots."""
    in_progress: list[tuple[float, int, SlotUpdate]] = []
    by_slot = Counter[str]()  # a second update may begin another replacement in the same slot
    for number, update in enumerate(sorted(limits, key=lambda update: precedence.first(update.began))):
        began = precedence.first(update.began)
        while in_progress and in_progress[0][0] <= began:
            _, _, ended = heapq.heappop(in_progress)
            by_slot[ended.slot] -= 1
            if not by_slot[ended.slot]:
                del by_slot[ended.slot]
        if update.slot not in by_slot and 0 < limits[update] <= len(by_slot):
            yield update, [other for _, _, other in in_progress[:_SLOTS_SHOWN]], len(by_slot)
        by_slot[update.slot] += 1
        until = precedence.second(update.ended)
        if update.last is update.new and update.new.has_served and not update.new.timed_out.has_come:
            # The delay lets a new task prove itself, so it ends with that task.
            until = max(until, min(until + delay, precedence.second(update.new.left)))
        heapq.heappush(in_progress, (until, number, update))


def _order(history: History, rollout: Rollout, precedence: Precedence) -> Iterator[Breach]:
    """Find the slots whose two tasks did not follow `Order`.

    The API: "Either the old task is shut down before the new task is started, or the new task is started before the
    old task is shut down." A task with a healthcheck has started only when it runs.
    """
    revisions = Revisions(history.revisions)
    for update in rollout.updates:
        order = update.revision.policy.order
        created = update.new.created.latest
        decided = update.old.withdrawn if order == "start-first" else update.new.started
        later = [each.policy for each in revisions.between(created, decided.latest) if each.time >= created]
        # A later change may have another order, which applies to the slot from then on.
        if all(policy.order == order for policy in (*update.policies, *later)):
            yield from _start_first(update, precedence) if order == "start-first" else _stop_first(update, precedence)


def _start_first(update: SlotUpdate, precedence: Precedence) -> Iterator[Breach]:
    old = update.old
    replaced = first_of(*(task.earliest_run for task in update.later))
    # A task that has only just begun to run may have been withdrawn while it was still starting.
    was_serving = old.running.latest + REACTION_SECONDS < old.withdrawn.latest
    if old.was_stopped_by_update and was_serving and precedence.is_before(old.withdrawn, replaced):
        setting = setting_of(update.revision, "order")
        message = f"{setting} is start-first, but the old task was stopped before the new one ran"
        events = [withdrawal_event(old), end_event(update)]
        time = old.withdrawn.latest
        yield Breach(PolicyRule.ORDER, message, time, events, update.began.latest, (update, "order"), stops_task=True)


def _stop_first(update: SlotUpdate, precedence: Precedence) -> Iterator[Breach]:
    old = update.old
    new = update.new
    is_draining = not precedence.is_before(new.started, old.withdrawn)
    if overlaps(update, precedence) and not (update.revision.allows_early_start and is_draining):
        setting = setting_of(update.revision, "order")
        message = f"{setting} is stop-first, but the new task started before the old one had exited"
        events = [
            task_event(new.started, new, "the new task", "started"),
            task_event(old.ended, old, "the old task", "exited" if old.ended.has_come else "had not exited"),
        ]
        yield Breach(PolicyRule.ORDER, message, new.started.latest, events, update.began.latest, (update, "order"))


def overlaps(update: SlotUpdate, precedence: Precedence) -> bool:
    """Whether the new task started while the old one was running. No orchestrator waits for a dead node."""
    old = update.old
    started = update.new.started
    if old.was_excused_by(started.latest):
        return False
    is_reported = old.ended.has_come and old.killed > old.ended.latest
    return precedence.is_before(started, old.ended if is_reported else old.withdrawn)


def _once(history: History, rollout: Rollout) -> Iterator[Breach]:
    """Find the slots that one update or rollback replaced twice.

    The tutorial lists the steps of a slot once.
    """
    first = rollout.revisions[0]
    if first is history.revisions[0] and first.is_in_progress:  # the load may have missed a change of the placement
        return
    revisions = Revisions(history.revisions)
    for update in rollout.updates:
        old = update.old
        if old.version != update.new.version or old.created.latest < first.time:
            continue
        meanwhile = revisions.between(old.created.latest, update.new.created.latest)
        if len({revision.surroundings for revision in meanwhile}) == 1:
            message = f"the task of {update.slot} was replaced twice"
            events = [task_event(old.running, old, "the first new task", "ran"), start_event(update)]
            since = old.created.latest
            yield Breach(
                PolicyRule.ONCE, message, update.began.latest, events, since, (update, "once"), stops_task=True
            )


def _completion(
    history: History, slots: Sequence[Sequence[TaskLife]], rollouts: Sequence[Rollout], precedence: Precedence
) -> Iterator[Breach]:
    """Find the reports of completion at which a slot was still being replaced, or the wrong tasks served.

    The API has the state `completed` in `UpdateStatus`. The tutorial then lists only tasks of the new version.
    """
    updates = [update for rollout in rollouts for update in rollout.updates]
    # A tolerated failure leaves its slot as it is. On `swarmd`, it does so only once the restart policy has given up.
    may_stay = precedence is CERTAINLY or not history.is_swarmd
    failed_slots = {task.slot for tasks in slots for task in tasks if task.has_failed and may_stay}
    resumed = {earlier.time for earlier, later in itertools.pairwise(history.revisions) if _resumes(earlier, later)}
    for earlier, revision in itertools.pairwise(history.revisions):
        is_same_report = (earlier.state, earlier.request) == (revision.state, revision.request)
        if not revision.is_completed or is_same_report or revision.time in resumed:
            continue
        # The service is read just after the tasks.
        now = Moment(revision.time, max(revision.time, revision.read) + REACTION_SECONDS)
        unfinished = [
            each
            for each in updates
            if each.began.latest <= revision.time and precedence.is_before(now, each.ended)
            if each.old.was_stopped_by_update or not each.old.was_excused_by(now.latest)
            if each.last.version == revision.version or each.last.id not in history.skipped
        ]
        serving = [
            task
            for tasks in slots
            for task in tasks
            if task.running.latest <= revision.time and precedence.is_before(now, task.left)
            if not task.was_excused_by(now.latest)
        ]
        outdated = [task for task in serving if task.version != revision.version and task.slot not in failed_slots]
        outdated = [task for task in outdated if task.id not in history.skipped]
        if unfinished:
            wrong = f"{counted(len(unfinished), 'slot')} had no running new task"
            events = [event for each in unfinished[:_SLOTS_SHOWN] for event in (start_event(each), end_event(each))]
        elif outdated:
            wrong = f"{counted(len(outdated), 'task')} of another version served"
            events = [task_event(now, task, "the task", "ran another version") for task in outdated[:_SLOTS_SHOWN]]
        elif revision.replicas is not None and len(serving) > revision.replicas:
            wrong = f"{counted(len(serving), 'task')} served instead of {revision.replicas}"
            events = []
        else:
            continue
        since = min((each.began.latest for each in unfinished), default=earlier.time)
        message = f"the swarm reported the state {revision.state} while {wrong}"
        events.append(report_event(revision))
        yield Breach(PolicyRule.COMPLETION, message, revision.time, events, since, revision.request)


def _resumes(earlier: Revision, later: Revision) -> bool:
    """Whether a global service's update goes on at once, because a node that it had skipped is active again."""
    is_unasked = later.replicas is None and later.is_in_progress and later.spec == earlier.spec
    return is_unasked and later.time - earlier.time <= REACTION_SECONDS


def _health(slots: Sequence[Sequence[TaskLife]]) -> Iterator[Breach]:
    """Find the tasks that the swarm counted as running before their healthcheck had passed.

    The other rules depend on this one: an update goes on when a task runs.
    """
    for task in (task for tasks in slots for task in tasks if task.reported_early.has_come):
        message = f"the task of {task.slot} counted as running before it was healthy"
        events = [
            task_event(task.started, task, "the task", "started"),
            task_event(task.reported_early, task, "the task", "counted as running"),
        ]
        if task.running.has_come:
            events.append(task_event(task.running, task, "the task", "was healthy"))
        yield Breach(PolicyRule.HEALTH, message, task.reported_early.latest, events, task.started.latest, task)
