"""The rules of an update policy. Pure.

Docker's documentation states them in two places: the fields of `UpdateConfig` and `RollbackConfig` in the reference of
the Engine API (version 1.45), and the steps in the tutorial "Apply rolling updates to a service".

Each rule takes a `PollReading`, which resolves what the polls leave open.
"""

from __future__ import annotations

import heapq
import itertools
from collections import Counter
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.policy import PolicyRule
from pytest_swarm.checks.policy.breaches import (
    Breach,
    end_event,
    report_event,
    setting_of,
    start_event,
    task_event,
    too_early,
    withdrawal_event,
)
from pytest_swarm.checks.policy.evidence import TaskEvidence
from pytest_swarm.checks.policy.failures import failure_action
from pytest_swarm.checks.policy.history import Revision, between
from pytest_swarm.checks.policy.moments import REACTION_SECONDS, Moment, PollReading, first_of
from pytest_swarm.checks.policy.replacements import SlotUpdate
from pytest_swarm.runtime.messages import counted

_SLOTS_SHOWN = 3


def breaches_of(evidence: TaskEvidence, reading: PollReading) -> list[Breach]:
    """Return what breaks the rules, in the order of time."""
    by_culprit: dict[object, Breach] = {}
    for rule in (_parallelism, failure_action, _delay, _order, _once, _completion, _health):
        for breach in rule(evidence, reading):
            by_culprit.setdefault(breach.culprit, breach)
    return sorted(by_culprit.values(), key=lambda breach: breach.time)


def _parallelism(evidence: TaskEvidence, reading: PollReading) -> Iterator[Breach]:
    """Find the slots whose replacement began while `Parallelism` others were in progress, even of an earlier update.

    The API: "Maximum number of tasks to be updated in one iteration (0 means unlimited parallelism)."
    """
    for update, others, count in _crowded(evidence.updates, reading, 0.0):
        setting = f"{setting_of(update.revision, 'parallelism')} is {update.parallelism}"
        message = f"{setting}, but {count + 1} slots were replaced at once"
        events = [*map(start_event, others), start_event(update), *map(end_event, others)]
        yield too_early(PolicyRule.PARALLELISM, message, update, events, others[0].began)


def _delay(evidence: TaskEvidence, reading: PollReading) -> Iterator[Breach]:
    """Find the slots whose replacement began within `Delay` of an earlier one.

    The tutorial: "If the update to a task returns RUNNING, wait for the specified delay period then start the next
    task." With a parallelism of n, Docker has n workers, each of which waits on its own.
    """
    # Another update owes no delay, and a client that changes the policy, as `hold` does, ends the wait.
    for period in evidence.periods(lambda each: (each.version, each.surroundings, each.policy)):
        delay = period[0].policy.delay_seconds
        updates = [update for update in evidence.updates_in(period) if delay and len(update.policies) == 1]
        for update, others, _ in _crowded(updates, reading, delay):
            waited = max(update.began.latest - others[0].ended.latest, 0.0)
            setting = f"{setting_of(update.revision, 'delay')} is {delay:g} s"
            message = f"{setting}, but the next slot began after {waited:.1f} s"
            events = [*map(end_event, others), start_event(update)]
            yield too_early(PolicyRule.DELAY, message, update, events, others[0].began)


def _crowded(
    updates: Sequence[SlotUpdate], reading: PollReading, delay: float
) -> Iterator[tuple[SlotUpdate, list[SlotUpdate], int]]:
    """Yield each replacement that exceeds its limit, with a few of those in progress, and the number of their slots."""
    in_progress: list[tuple[float, int, SlotUpdate]] = []
    by_slot = Counter[str]()  # a second update may begin another replacement in the same slot
    in_order = sorted(updates, key=lambda update: (reading.first(update.began), update.revision.time))
    for number, update in enumerate(in_order):
        began = reading.first(update.began)
        while in_progress and in_progress[0][0] <= began:
            _, _, ended = heapq.heappop(in_progress)
            by_slot[ended.old.slot] -= 1
            if not by_slot[ended.old.slot]:
                del by_slot[ended.old.slot]
        if update.old.slot not in by_slot and 0 < update.parallelism <= len(by_slot):
            yield update, [other for _, _, other in in_progress[:_SLOTS_SHOWN]], len(by_slot)
        by_slot[update.old.slot] += 1
        until = reading.second(update.ended)
        if update.last is update.new and update.new.has_served and not update.new.timed_out.has_come:
            # The delay lets a new task prove itself, so it ends with that task.
            until = max(until, min(until + delay, reading.second(update.new.left)))
        heapq.heappush(in_progress, (until, number, update))


def _order(evidence: TaskEvidence, reading: PollReading) -> Iterator[Breach]:
    """Find the slots whose two tasks did not follow `Order`.

    The API: "Either the old task is shut down before the new task is started, or the new task is started before the
    old task is shut down." A task with a healthcheck has started only when it runs.
    """
    for update in evidence.updates:
        order = update.revision.policy.order
        created = update.new.created.latest
        decided = update.old.withdrawn if order == "start-first" else update.new.started
        meanwhile = between(evidence.history.revisions, created, decided.latest)
        # A later change may have another order, which applies to the slot from then on.
        policies = update.policies | {each.policy for each in meanwhile if each.time >= created}
        if all(policy.order == order for policy in policies):
            yield from _start_first(update, reading) if order == "start-first" else _stop_first(update, reading)


def _start_first(update: SlotUpdate, reading: PollReading) -> Iterator[Breach]:
    old = update.old
    replaced = first_of(*(task.earliest_run for task in update.later))
    # A task that has only just begun to run may have been withdrawn while it was still starting.
    was_serving = old.running.latest + REACTION_SECONDS < old.withdrawn.latest
    if old.was_stopped_by_update and was_serving and reading.is_before(old.withdrawn, replaced):
        setting = setting_of(update.revision, "order")
        message = f"{setting} is start-first, but the old task was stopped before the new one ran"
        events = [withdrawal_event(old), end_event(update)]
        time = old.withdrawn.latest
        yield Breach(PolicyRule.ORDER, message, time, events, update.began.latest, (update, "order"), stops_task=True)


def _stop_first(update: SlotUpdate, reading: PollReading) -> Iterator[Breach]:
    old = update.old
    new = update.new
    is_draining = not reading.is_before(new.started, old.withdrawn)
    if overlaps(update, reading) and not (update.revision.allows_early_start and is_draining):
        setting = setting_of(update.revision, "order")
        message = f"{setting} is stop-first, but the new task started before the old one had exited"
        events = [
            task_event(new.started, new, "the new task", "started"),
            task_event(old.ended, old, "the old task", "exited" if old.ended.has_come else "had not exited"),
        ]
        yield Breach(PolicyRule.ORDER, message, new.started.latest, events, update.began.latest, (update, "order"))


def overlaps(update: SlotUpdate, reading: PollReading) -> bool:
    """Whether the new task started while the old one was running. No orchestrator waits for a dead node."""
    old = update.old
    started = update.new.started
    if old.was_excused_by(started.latest):
        return False
    is_reported = old.ended.has_come and old.killed > old.ended.latest
    return reading.is_before(started, old.ended if is_reported else old.withdrawn)


def _once(evidence: TaskEvidence, _: PollReading) -> Iterator[Breach]:
    """Find the slots that one update or rollback replaced twice.

    The tutorial lists the steps of a slot once.
    """
    revisions = evidence.history.revisions
    periods = evidence.periods(lambda each: each.version)
    # The load may have missed a change of the placement during an update that it has joined.
    for period in periods[1:] if revisions[0].is_in_progress else periods:
        for update in evidence.updates_in(period):
            old = update.old
            since = old.created.latest
            surroundings = {each.surroundings for each in between(revisions, since, update.new.created.latest)}
            if old.version == update.new.version and since >= period[0].time and len(surroundings) == 1:
                message = f"the task of {old.slot} was replaced twice"
                events = [task_event(old.running, old, "the first new task", "ran"), start_event(update)]
                yield too_early(PolicyRule.ONCE, message, update, events, old.created)._replace(culprit=old)


def _completion(evidence: TaskEvidence, reading: PollReading) -> Iterator[Breach]:
    """Find the reports of completion at which a slot was still being replaced, or the wrong tasks served.

    The API has the state `completed` in `UpdateStatus`. The tutorial then lists only tasks of the new version.
    """
    history = evidence.history
    # A tolerated failure leaves its slot as it is. Whether the restart policy has given up on it is unknown.
    must_retry = history.conduct.retries_failed_slots and reading.despite(True)
    failed_slots = {task.slot for task in evidence.tasks if task.has_failed and not must_retry}
    resumed = {earlier.time for earlier, later in itertools.pairwise(history.revisions) if _resumes(earlier, later)}
    for earlier, revision in itertools.pairwise(history.revisions):
        is_same_report = (earlier.state, earlier.request) == (revision.state, revision.request)
        if not revision.is_completed or is_same_report or revision.time in resumed:
            continue
        # The service is read just after the tasks.
        now = Moment(revision.time, max(revision.time, revision.read) + REACTION_SECONDS)
        unfinished = [
            each
            for each in evidence.updates
            if each.began.latest <= revision.time and reading.is_before(now, each.ended)
            if each.old.was_stopped_by_update or not each.old.was_excused_by(now.latest)
            if each.last.version == revision.version or each.last.id not in history.skipped
        ]
        ran = [task for task in evidence.tasks if task.running.latest <= revision.time]
        serving = [task for task in ran if reading.is_before(now, task.left) and not task.was_excused_by(now.latest)]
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


def _health(evidence: TaskEvidence, _: PollReading) -> Iterator[Breach]:
    """Find the tasks that the swarm counted as running before their healthcheck had passed.

    The other rules depend on this one: an update goes on when a task runs.
    """
    for task in (task for task in evidence.tasks if task.reported_early.has_come):
        message = f"the task of {task.slot} counted as running before it was healthy"
        events = [
            task_event(task.started, task, "the task", "started"),
            task_event(task.reported_early, task, "the task", "counted as running"),
        ]
        if task.running.has_come:
            events.append(task_event(task.running, task, "the task", "was healthy"))
        yield Breach(PolicyRule.HEALTH, message, task.reported_early.latest, events, task.started.latest, task)
