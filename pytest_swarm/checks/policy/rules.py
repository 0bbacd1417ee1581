"""The rules of an update policy. Pure.

Docker's documentation states them in two places: the fields of `UpdateConfig` and `RollbackConfig` in the reference of
the Engine API (version 1.45), and the steps in the tutorial "Apply rolling updates to a service".

A time is known only within an interval. Each rule takes an `Order`, which decides whether one moment came before
another: `CERTAINLY` yields the violations, and `POSSIBLY` also those that a time without polls may hide.
"""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.policy import PolicyRule, TaskEvent
from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.checks.policy.rollouts import Revisions, Rollout, SlotUpdate
from pytest_swarm.checks.policy.tasks import BLIND_SECONDS, Moment, TaskLife, first_of
from pytest_swarm.cluster.services.service_spec import UpdatePolicy
from pytest_swarm.runtime.messages import counted

_REACTION_SECONDS = 1.0
"""How long the orchestrator may take to learn of a task's new state."""
_SLOTS_SHOWN = 3
_COMPLETED = ("completed", "rollback_completed")


class Order(NamedTuple):
    """Reads a moment as the first or as the second of two."""

    first: Callable[[Moment], float]
    second: Callable[[Moment], float]

    def is_before(self, one: Moment, other: Moment) -> bool:
        return one.has_come and self.first(one) < self.second(other)


CERTAINLY = Order(lambda moment: moment.latest, lambda moment: moment.earliest)
POSSIBLY = Order(
    lambda moment: min(moment.earliest + BLIND_SECONDS, moment.latest),
    lambda moment: max(moment.latest - BLIND_SECONDS, moment.earliest) if moment.has_come else moment.earliest,
)


class Breach(NamedTuple):
    rule: PolicyRule
    message: str
    time: float
    events: Sequence[TaskEvent]
    since: float
    """When the replacement began that a disturbance may have interrupted."""
    culprit: object
    """What broke the rule. It counts once, for the first rule that finds it."""


def breaches_of(
    history: History, slots: Sequence[Sequence[TaskLife]], rollouts: Sequence[Rollout], order: Order
) -> list[Breach]:
    """Return what breaks the rules, in the order of time."""
    changing = [(rollout, rollout.policy) for rollout in rollouts if rollout.updates]
    found = list(_parallelism(rollouts, order))
    for rollout, policy in changing:
        found += _failure_action(history, len(slots), rollout, policy, order)
        found += _delay(rollout, order)
        found += _order(history, rollout, policy, order)
        found += _once(history, rollout)
    found += _completion(history, slots, rollouts, order)
    found += _health(slots)
    distinct: dict[object, Breach] = {}
    for breach in found:
        distinct.setdefault(breach.culprit, breach)
    return sorted(distinct.values(), key=lambda breach: breach.time)


def _parallelism(rollouts: Sequence[Rollout], order: Order) -> Iterator[Breach]:
    """Find the slots whose replacement began while `Parallelism` others were in progress, even of an earlier update.

    The API: "Maximum number of tasks to be updated in one iteration (0 means unlimited parallelism)."
    """
    limits = {update: update.revision.policy.parallelism for rollout in rollouts for update in rollout.updates}
    for update, others, count in _crowded(limits, order, 0.0):
        message = f"{_setting(update, 'parallelism')} is {limits[update]}, but {count + 1} slots were replaced at once"
        events = [*map(_began, others), _began(update), *map(_ended, others)]
        yield _breach(PolicyRule.PARALLELISM, message, update, events, others[0])


def _delay(rollout: Rollout, order: Order) -> Iterator[Breach]:
    """Find the slots whose replacement began within `Delay` of an earlier one.

    The tutorial: "If the update to a task returns RUNNING, wait for the specified delay period then start the next
    task." With a parallelism of n, Docker has n workers, each of which waits on its own.
    """
    # A client that changes the policy, as `hold` does, ends the wait.
    by_policy: dict[UpdatePolicy, dict[SlotUpdate, int]] = defaultdict(dict)
    for update in rollout.updates:
        if update.revision.policy.delay_seconds:
            by_policy[update.revision.policy][update] = update.revision.policy.parallelism
    for policy, limits in by_policy.items():
        for update, others, _ in _crowded(limits, order, policy.delay_seconds):
            waited = max(update.began.latest - others[0].ended.latest, 0.0)
            setting = f"{_setting(update, 'delay')} is {policy.delay_seconds:g} s"
            message = f"{setting}, but the next slot began after {waited:.1f} s"
            yield _breach(PolicyRule.DELAY, message, update, [*map(_ended, others), _began(update)], others[0])


def _crowded(
    limits: dict[SlotUpdate, int], order: Order, delay: float
) -> Iterator[tuple[SlotUpdate, list[SlotUpdate], int]]:
    """Yield each replacement that exceeds its limit, with a few of those in progress, and the number of their slots."""
    in_progress: list[tuple[float, int, SlotUpdate]] = []
    by_slot = Counter[str]()  # a second update may begin another replacement in the same slot
    for number, update in enumerate(sorted(limits, key=lambda update: order.first(update.began))):
        began = order.first(update.began)
        while in_progress and in_progress[0][0] <= began:
            _, _, ended = heapq.heappop(in_progress)
            by_slot[ended.slot] -= 1
            if not by_slot[ended.slot]:
                del by_slot[ended.slot]
        if update.slot not in by_slot and 0 < limits[update] <= len(by_slot):
            yield update, [other for _, _, other in in_progress[:_SLOTS_SHOWN]], len(by_slot)
        by_slot[update.slot] += 1
        until = order.second(update.ended)
        if update.last is update.new and update.new.has_served:
            # The delay lets a new task prove itself, so it ends with that task.
            until = max(until, min(until + delay, order.second(update.new.left)))
        heapq.heappush(in_progress, (until, number, update))


def _order(history: History, rollout: Rollout, policy: UpdatePolicy, order: Order) -> Iterator[Breach]:
    """Find the slots whose two tasks did not follow `Order`.

    The API: "Either the old task is shut down before the new task is started, or the new task is started before the
    old task is shut down." A task with a healthcheck has started only when it runs.
    """
    revisions = Revisions(history.revisions)
    for update in rollout.updates:
        old = update.old
        new = update.new
        setting = f"{_setting(update, 'order')} is {policy.order}"
        if policy.order == "start-first":
            # A later update or a rollback may have another order.
            is_still_asked = revisions.at(old.withdrawn.latest).policy.order == policy.order
            replaced = first_of(*(task.running for task in update.later))
            # A task that has only just begun to run may have been withdrawn while it was still starting.
            was_serving = old.running.latest + _REACTION_SECONDS < old.withdrawn.latest
            was_lost = old.was_lost_by(old.withdrawn.latest)
            if is_still_asked and was_serving and not was_lost and order.is_before(old.withdrawn, replaced):
                message = f"{setting}, but the old task was stopped before the new one ran"
                events = [_stopped(old), _ended(update)]
                time = old.withdrawn.latest
                yield Breach(PolicyRule.ORDER, message, time, events, update.began.latest, (update, "order"))
        elif policy.order == "stop-first" and overlaps(update, order):
            is_draining = not order.is_before(new.started, old.withdrawn)
            if not (update.revision.allows_early_start and is_draining):
                message = f"{setting}, but the new task started before the old one had exited"
                events = [
                    _event(new.started, new, "the new task", "started"),
                    _event(old.ended, old, "the old task", "exited"),
                ]
                time = new.started.latest
                yield Breach(PolicyRule.ORDER, message, time, events, update.began.latest, (update, "order"))


def overlaps(update: SlotUpdate, order: Order) -> bool:
    """Whether the new task started while the old one was running. No orchestrator waits for a dead node."""
    old = update.old
    is_reported = old.ended.has_come and old.killed > old.ended.latest
    return is_reported and order.is_before(update.new.started, old.ended)


def _once(history: History, rollout: Rollout) -> Iterator[Breach]:
    """Find the slots that one update or rollback replaced twice.

    The tutorial lists the steps of a slot once.
    """
    has_moved = len({revision.surroundings for revision in history.revisions}) > 1
    if has_moved or history.revisions[0].is_in_progress:  # the load may have missed that change
        return
    for update in rollout.updates:
        old = update.old
        if old.version == update.new.version and old.created.latest >= rollout.revisions[0].time:
            message = f"the task of {update.slot} was replaced twice"
            events = [_event(old.running, old, "the first new task", "ran"), _began(update)]
            since = old.created.latest
            yield Breach(PolicyRule.ONCE, message, update.began.latest, events, since, (update, "once"))


def _failure_action(
    history: History, slots: int, rollout: Rollout, policy: UpdatePolicy, order: Order
) -> Iterator[Breach]:
    """Find what followed a failure against `FailureAction`, until a client changed the service again.

    The API: "Action to take if an updated task fails to run, or stops running during the update." It applies once the
    failures within `Monitor` exceed `MaxFailureRatio`. The tutorial restarts a paused update by changing the service.
    """
    revisions = Revisions(history.revisions)
    failures = defaultdict(list)
    for update in rollout.updates:
        new = update.new
        if new.has_failed and (not new.running.has_come or _is_within(new, policy.monitor_seconds)):
            failures[revisions.before(new.ended.latest).request].append(update)
    total = max(slots, *(revision.replicas or 0 for revision in rollout.revisions))
    for request, failed in failures.items():
        failed.sort(key=lambda update: update.new.ended.latest)
        tolerated = int(policy.max_failure_ratio * total + 1e-6)
        if len(failed) > tolerated:
            yield from _after_failure(rollout, policy, request, failed[tolerated], order)


def _is_within(task: TaskLife, seconds: float) -> bool:
    return CERTAINLY.is_before(task.ended, task.running.plus(seconds))


def _after_failure(
    rollout: Rollout, policy: UpdatePolicy, request: str, fatal: SlotUpdate, order: Order
) -> Iterator[Breach]:
    failure = fatal.new.ended
    failed = _event(failure, fatal.new, "the new task", "failed")
    setting = f"{_setting(fatal, 'failure_action')} is {policy.failure_action}"
    halts = policy.failure_action in ("pause", "rollback")
    # If the failed task was the only one in progress, any later replacement began in spite of it.
    was_only = policy.parallelism == 1 and not fatal.new.running.has_come
    for update in rollout.updates if halts else ():
        is_later = update.began.latest > fatal.began.latest and update.began.latest >= failure.latest
        is_too_late = order.is_before(failure.plus(_REACTION_SECONDS), update.began)
        if update.revision.request == request and (is_too_late or (was_only and is_later)):
            message = f"{setting}, but another slot was replaced after a failure"
            yield _breach(PolicyRule.FAILURE_ACTION, message, update, [failed, _began(update)], fatal)
    for revision in rollout.revisions:
        is_paused = revision.state.endswith("paused")
        is_wrong = revision.state in _COMPLETED if halts else is_paused
        is_wrong |= is_paused and policy.failure_action == "rollback" and not revision.is_rollback
        if policy.failure_action and revision.request == request and is_wrong and revision.time >= failure.latest:
            message = f"{setting}, but the swarm reported the state {revision.state} after a failure"
            events = [failed, _reported(revision)]
            yield Breach(
                PolicyRule.FAILURE_ACTION, message, revision.time, events, fatal.began.latest, revision.request
            )


def _completion(
    history: History, slots: Sequence[Sequence[TaskLife]], rollouts: Sequence[Rollout], order: Order
) -> Iterator[Breach]:
    """Find the reports of completion at which a slot was still being replaced, or the wrong tasks served.

    The API has the state `completed` in `UpdateStatus`. The tutorial then lists only tasks of the new version.
    """
    updates = [update for rollout in rollouts for update in rollout.updates]
    # A tolerated failure leaves its slot as it is.
    failed_slots = {task.slot for tasks in slots for task in tasks if task.has_failed}
    for earlier, revision in zip(history.revisions, history.revisions[1:], strict=False):
        is_same_report = (earlier.state, earlier.request) == (revision.state, revision.request)
        if revision.state not in _COMPLETED or is_same_report:
            continue
        # The service is read just after the tasks.
        now = Moment(revision.time, max(revision.time, revision.read) + _REACTION_SECONDS)
        unfinished = [
            each for each in updates if each.began.latest <= revision.time and order.is_before(now, each.ended)
        ]
        serving = [
            task
            for tasks in slots
            for task in tasks
            if task.running.latest <= revision.time and order.is_before(now, task.left) and not task.is_excused
        ]
        outdated = [task for task in serving if task.version != revision.version and task.slot not in failed_slots]
        if unfinished:
            wrong = f"{counted(len(unfinished), 'slot')} had no running new task"
            events = [event for each in unfinished[:_SLOTS_SHOWN] for event in (_began(each), _ended(each))]
        elif outdated:
            wrong = f"{counted(len(outdated), 'task')} of another version served"
            events = [_event(now, task, "the task", "ran another version") for task in outdated[:_SLOTS_SHOWN]]
        elif revision.replicas is not None and len(serving) > revision.replicas:
            wrong = f"{counted(len(serving), 'task')} served instead of {revision.replicas}"
            events = []
        else:
            continue
        since = min((each.began.latest for each in unfinished), default=earlier.time)
        message = f"the swarm reported the state {revision.state} while {wrong}"
        events.append(_reported(revision))
        yield Breach(PolicyRule.COMPLETION, message, revision.time, events, since, revision.request)


def _health(slots: Sequence[Sequence[TaskLife]]) -> Iterator[Breach]:
    """Find the tasks that the swarm counted as running before their healthcheck had passed.

    The other rules depend on this one: an update goes on when a task runs.
    """
    for task in (task for tasks in slots for task in tasks if task.reported_early.has_come):
        message = f"the task of {task.slot} counted as running before it was healthy"
        events = [
            _event(task.started, task, "the task", "started"),
            _event(task.reported_early, task, "the task", "counted as running"),
        ]
        if task.running.has_come:
            events.append(_event(task.running, task, "the task", "was healthy"))
        yield Breach(PolicyRule.HEALTH, message, task.reported_early.latest, events, task.started.latest, task)


def _setting(update: SlotUpdate, name: str) -> str:
    return f"the rollback's {name}" if update.revision.is_rollback else name


def _breach(
    rule: PolicyRule, message: str, update: SlotUpdate, events: Sequence[TaskEvent], earlier: SlotUpdate
) -> Breach:
    """Return the breach of a replacement that began too early."""
    return Breach(rule, message, update.began.latest, events, earlier.began.latest, update)


def _event(moment: Moment, task: TaskLife, subject: str, verb: str) -> TaskEvent:
    time = moment.latest if moment.has_come else moment.earliest
    return TaskEvent(time=time, text=f"{subject} of {task.slot} {verb}", task=task.id)


def _reported(revision: Revision) -> TaskEvent:
    return TaskEvent(time=revision.time, text=f"the swarm reported the state {revision.state}")


def _stopped(old: TaskLife) -> TaskEvent:
    return _event(old.withdrawn, old, "the old task", "was withdrawn")


def _began(update: SlotUpdate) -> TaskEvent:
    if update.old.withdrawn.latest <= update.began.latest:
        return _stopped(update.old)
    return _event(update.began, update.new, "the new task", "started")


def _ended(update: SlotUpdate) -> TaskEvent:
    last = update.last
    if last.running.has_come:
        return _event(update.ended, last, "the new task", "ran")
    if last.has_failed:
        return _event(update.ended, last, "the new task", "failed")
    return _event(update.ended, last, "the new task", "was withdrawn" if update.ended.has_come else "had not run yet")
