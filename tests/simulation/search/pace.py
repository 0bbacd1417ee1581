"""The properties of an update's pace: how many slots are replaced, in which order, and what serves meanwhile."""

import math
from collections.abc import Iterator
from typing import NamedTuple

from orchestrator.model.service import UpdateOrder, UpdateState
from tests.simulation.search.truth import Change, TrueTask, Truth, Violation

YOUNG_SECONDS = 1.4


class Replacement(NamedTuple):
    """One attempt of an update to replace a serving task."""

    old: TrueTask
    new: TrueTask
    began: float
    ended: float
    is_retry: bool
    """Whether an earlier attempt with this version has begun. Docker leaves those to the restart policy."""


def broken_pace(truth: Truth) -> Iterator[Violation]:
    replacements = replacements_of(truth)
    first_attempts = [each for each in replacements if not each.is_retry]
    for each in replacements:
        too_early = [] if each.is_retry else list(_parallelism_and_delay(truth, each, first_attempts))
        with_retries = _parallelism_and_delay(truth, each, replacements)
        yield from too_early or (found._replace(name=f"{found.name} of retries") for found in with_retries)
        yield from _order(truth, each)
        yield from _early_start(truth, each, replacements)
        yield from _once(truth, each)
        yield from _last_serving(truth, each)
    yield from _completion(truth, first_attempts)
    yield from _moves(truth)


def replacements_of(truth: Truth) -> list[Replacement]:
    found = []
    for old in truth.tasks.values():
        successors = [task for task in truth.in_slot(old.slot) if task.created > old.created]
        for new in successors:
            if not old.running <= new.created <= old.left or _leaves_anyway(old, new.created):
                continue
            started = min(new.container.started_at, new.ended if new.has_failed else math.inf)
            began = min(started if started < old.left else math.inf, _stopped_by_update(old))
            if began == new.withdrawn < started:
                continue  # a later update has withdrawn both tasks in one commit
            if new.created <= began <= new.left and began < math.inf:
                is_retry = bool(found) and found[-1].old is old and found[-1].new.version == new.version
                found.append(Replacement(old, new, began, _end(old, new, successors), is_retry))
    return found


def _leaves_anyway(task: TrueTask, time: float) -> bool:
    died = min(task.container.exited_at, task.container.failed_at)
    return min(task.evicted, task.removed, died if died <= task.withdrawn else math.inf) <= time


def _stopped_by_update(old: TrueTask) -> float:
    return math.inf if _leaves_anyway(old, old.withdrawn) else old.withdrawn


def _end(old: TrueTask, new: TrueTask, successors: list[TrueTask]) -> float:
    """A slot stays in replacement if a later version takes over from a task that is still starting."""
    ended = min(new.running, new.unready, new.left)
    heirs = [task for task in successors if new.created < task.created <= new.withdrawn]
    is_superseded = ended == new.withdrawn < min(new.evicted, new.removed, new.ended)
    if heirs and is_superseded and old.left <= ended:
        return _end(old, heirs[0], successors)
    return ended


def _parallelism_and_delay(truth: Truth, own: Replacement, replacements: list[Replacement]) -> Iterator[Violation]:
    if own.old.was_withdrawn_as_starting:
        return  # replacing such a task costs no replica
    update = truth.update_at(own.new.creation_decided)
    policy = update.policy_at(own.new.creation_decided)
    limits = {each.parallelism for each in truth.policies_between(own.new.creation_decided, own.began)}
    limit = 0 if 0 in limits else max(limits)
    earlier = [each for each in replacements if each.began <= own.began and each.old.slot != own.old.slot]

    def delayed(each: Replacement) -> float:
        decided = each.new.creation_decided
        is_same = truth.update_at(decided) is update and update.policy_at(decided) == policy
        if not is_same or each.new.running != each.ended:
            return each.ended
        return min(each.new.task.running_since + policy.delay, each.new.left)

    for name, end_of in (("parallelism", lambda each: each.ended), ("delay", delayed)):
        ends = {each.old.slot: end_of(each) for each in earlier if end_of(each) > own.began}
        if 0 < limit <= len(ends):
            until = sorted(ends.values())[-limit]
            if name == "parallelism":
                until = min(until, own.ended)
            yield Violation(name, f"{own.new} began beside the slots {sorted(ends)}", until - own.began)


def _order(truth: Truth, own: Replacement) -> Iterator[Violation]:
    old, new = own.old, own.new
    stopped = _stopped_by_update(old)
    if stopped <= new.left and stopped < math.inf and not old.was_withdrawn_as_starting:
        # A superseded update may have left two serving tasks in the slot, and either may stay.
        others = [task for task in truth.in_slot(old.slot) if task.created > old.created or task.serves_at(stopped)]
        served = min(task.running for task in others)
        orders = {truth.policy_at(time).order for time in (new.creation_decided, old.withdrawal_decided)}
        if stopped < served and orders == {UpdateOrder.START_FIRST}:
            # The checker cannot tell a task that has only just begun to serve from one that is still starting.
            name = "order" if stopped - old.running > YOUNG_SECONDS else "order of a young task"
            yield Violation(name, f"{old} was withdrawn before {new} ran", min(served, new.left) - stopped)
    started = new.container.started_at
    if _overlaps(truth, own) and started < old.withdrawn:
        seconds = min(old.container.exited_at, new.container.exited_at) - started
        yield Violation("order", f"{new} started beside {old}", seconds)


def _overlaps(truth: Truth, own: Replacement) -> bool:
    """Whether a stop-first update started the new task before the old one had exited."""
    started = own.new.container.started_at
    if started >= min(own.old.container.exited_at, own.old.container.failed_at) or _leaves_anyway(own.old, started):
        return False
    orders = {policy.order for policy in truth.policies_between(own.new.creation_decided, started)}
    return orders == {UpdateOrder.STOP_FIRST} and started < own.old.lost


def _early_start(truth: Truth, own: Replacement, replacements: list[Replacement]) -> Iterator[Violation]:
    """A new task starts beside a draining one in at most half of the slots, and never with a volume or alone."""
    if not _overlaps(truth, own):
        return
    started = own.new.container.started_at
    spec = truth.spec_at(started)
    replicas = max(truth.spec_at(time).replicas or 0 for time in (own.new.created, started - 1.0, started))
    is_allowed = replicas > 1 and not spec.task.container.mounts and not spec.task.placement.max_replicas
    overlapping = {
        each.old.slot
        for each in replacements
        if each.new.container.started_at <= started < min(each.old.container.exited_at, each.new.left)
        and _overlaps(truth, each)
    }
    if not is_allowed or len(overlapping) > math.ceil(replicas / 2):
        yield Violation("early start", f"{own.new} started early, in the slots {sorted(overlapping)}")


def _once(truth: Truth, own: Replacement) -> Iterator[Violation]:
    has_moved = own.old.task.spec.placement != own.new.task.spec.placement
    if own.old.version == own.new.version and not has_moved:
        is_own = own.old.created >= truth.update_at(own.new.created).began
        served = own.old.left - own.old.running
        yield Violation("once" if is_own else "needless", f"{own.old} was replaced with its own version", served)


def _last_serving(truth: Truth, own: Replacement) -> Iterator[Violation]:
    """Stop-first keeps one old task until a new one serves, unless no other slot can get a task."""
    stopped = _stopped_by_update(own.old)
    if stopped == math.inf or any(truth.serving_at(stopped)):
        return
    decided = own.old.withdrawal_decided
    if any(decided <= task.left <= stopped and _leaves_anyway(task, stopped) for task in truth.tasks.values()):
        return
    placed = [
        task
        for task in truth.tasks.values()
        if task.slot != own.old.slot and task.created <= stopped < task.left and task.container.started_at < math.inf
    ]
    if any(task.container.started_at < stopped + 5 and task.node.at(decided).accepts_tasks for task in placed):
        yield Violation("last serving task", f"{own.old} was withdrawn while no other task served")


def _completion(truth: Truth, replacements: list[Replacement]) -> Iterator[Violation]:
    for update in truth.updates:
        completed = (UpdateState.COMPLETED, UpdateState.ROLLBACK_COMPLETED)
        change = next((change for change in update.changes if change.state in completed), None)
        if change is None:
            continue
        now = change.time
        until = update.end_of(change)
        for each in replacements:
            # A task of the new version may crash while it is being moved or restored. Its slot has then failed.
            has_slot_failed = each.old.version == change.version and each.old.container.failed_at <= now
            is_due = not (has_slot_failed or _leaves_anyway(each.old, min(now, each.old.left)))
            if each.began <= now < each.ended and is_due and not _is_skipped(each.new, change):
                yield Violation("completion", f"completed while {each.new} was starting", min(each.ended, until) - now)
        for task in truth.serving_at(now):
            if task.version != change.version and not _is_skipped(task, change):
                yield Violation("completion", f"completed while {task} served", min(task.left, until) - now)


def _is_skipped(task: TrueTask, completion: Change) -> bool:
    """Whether a global service's outdated task is on a node that accepts no tasks. It is replaced later."""
    is_unavailable = not task.task.slot and not task.node.at(completion.decided).accepts_tasks
    return is_unavailable and task.version != completion.version


def _moves(truth: Truth) -> Iterator[Violation]:
    """The replacement of a task that must move starts first, unless both could write to the same data."""
    for old in truth.tasks.values():
        if not (old.task.slot and old.running < old.evicted <= old.withdrawn < min(old.ended, old.removed)):
            continue
        if old.was_withdrawn_as_starting or not old.node.at(old.withdrawal_decided).evicts:
            continue  # the leader withdrew it for another reason
        spec = truth.spec_at(old.evicted)
        if old.lost <= old.withdrawn or spec.task.placement.max_replicas or spec.task.placement.constraints:
            continue
        later = [task for task in truth.in_slot(old.slot) if task.created > old.created]
        has_room = any(node.at(old.withdrawal_decided).accepts_tasks for node in truth.nodes.values())
        is_replaced = any(task.running <= old.withdrawn for task in later)
        has_stand_in = any(task.serves_at(old.withdrawn) for task in truth.in_slot(old.slot))
        if has_room and not (spec.task.container.mounts or is_replaced or has_stand_in):
            yield Violation("move", f"{old} left its node before its replacement ran")
