"""The rule `failure_action`: the action happens exactly when the failures call for it. Pure.

The API: "Action to take if an updated task fails to run, or stops running during the update." It applies once the
failures within `Monitor` exceed `MaxFailureRatio`. The tutorial restarts a paused update by changing the service.
"""

from __future__ import annotations

import bisect
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.policy import PolicyRule, TaskEvent
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.attempts import Action, UpdateAttempt, attempts_of
from pytest_swarm.checks.policy.breaches import Breach, report_event, setting_of, start_event, task_event
from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.checks.policy.moments import BLIND_SECONDS, CERTAINLY, REACTION_SECONDS, Moment, Precedence
from pytest_swarm.checks.policy.rollouts import Revisions, Rollout
from pytest_swarm.checks.policy.tasks import TaskLife
from pytest_swarm.runtime.messages import counted

_DEFAULT_MONITOR_SECONDS = 5.0

Slots = Sequence[Sequence[TaskLife]]


class _Failure(NamedTuple):
    moment: Moment
    task: TaskLife
    removed: float
    """When its slot was scaled away, which ends its count."""

    @property
    def event(self) -> TaskEvent:
        verb = "was not ready in time" if self.task.timed_out.has_come else "failed"
        return task_event(self.moment, self.task, "the new task", verb)


def failure_breaches(
    history: History, operations: Sequence[Operation], slots: Slots, rollouts: Sequence[Rollout], precedence: Precedence
) -> Iterator[Breach]:
    # During a fault, `swarmd` may know that a node caused a failure, or that the task ran before it.
    excuses = [each for each in operations if each.is_fault] if history.is_swarmd and precedence is CERTAINLY else []
    for attempt in attempts_of(rollouts, slots):
        failures = [each for each in _failures(history, attempt, slots, precedence) if not _is_during(each, excuses)]
        fatal = _fatal(attempt, failures, len(slots))
        is_whole = attempt.revisions[0] is not history.revisions[0]
        if fatal is not None:
            yield from _replacements_after(attempt, fatal, precedence)
            yield from _missing_or_wrong_action(history, attempt, fatal, precedence)
        elif attempt.action is not None and is_whole:
            yield from _needless_action(history, attempt, attempt.action, slots, precedence)


# The action is required ------------------------------------------------------------------------------------


def _failures(history: History, attempt: UpdateAttempt, slots: Slots, precedence: Precedence) -> Iterator[_Failure]:
    """Yield the failures that the orchestrator must count.

    Docker monitors only the tasks that its updater creates. `swarmd` monitors every task of the new version.
    """
    revisions = Revisions(attempt.revisions)
    replacements = {update.last.id for update in attempt.updates}
    ended = next((each.time for each in attempt.revisions if not each.is_in_progress), attempt.until)
    for tasks in slots:
        restarts = {later.id for task, later in itertools.pairwise(tasks) if _is_restart(task, later)}
        for task in tasks:
            moment = task.failure
            if moment is None or moment.latest > attempt.until or task.version != attempt.version:
                continue
            if history.is_swarmd and precedence is CERTAINLY and task.evicted <= moment.latest + REACTION_SECONDS:
                continue  # its move may have been decided before its failure was reported
            may_be_earlier = attempt.is_resumed and task.created.latest == attempt.began and precedence is CERTAINLY
            # An update does not wait for a restart, so one that is still starting at its end is not monitored.
            is_late = min(task.running.latest, moment.latest) > ended
            is_late_restart = is_late and task.id in restarts and precedence is CERTAINLY
            is_own = attempt.began <= task.created.latest < ended and not may_be_earlier
            is_monitored = history.is_swarmd and is_own and not is_late_restart
            deciding = revisions.between(task.created.latest, moment.latest)
            if (is_monitored or task.id in replacements) and _counts(task, moment, deciding, precedence):
                removals = (each.removed for each in tasks if each.removed >= task.created.earliest)
                yield _Failure(moment, task, min(removals))


def _is_restart(earlier: TaskLife, task: TaskLife) -> bool:
    return earlier.has_failed and earlier.version == task.version


def _counts(task: TaskLife, failure: Moment, deciding: Sequence[Revision], precedence: Precedence) -> bool:
    """Whether the failure counts under each policy that the service had during the task's life."""
    if any(each.policy.failure_action == "continue" for each in deciding):
        return False
    if task.timed_out.has_come:
        return True
    monitor = min(map(_monitor_seconds, deciding))
    if not task.running.has_come:
        # A node that was cut off reports only the last state, so the task may have run for longer than `monitor`.
        was_cut_off = failure.latest - failure.earliest > BLIND_SECONDS
        may_have_outlived = was_cut_off and failure.earliest - task.started.earliest > monitor
        return not (may_have_outlived and precedence is CERTAINLY)
    may_be_reported_late = precedence is not CERTAINLY and task.run_seconds < monitor
    return may_be_reported_late or precedence.is_before(failure, task.running.plus(monitor))


def _is_during(failure: _Failure, faults: Sequence[Operation]) -> bool:
    since = failure.task.created.earliest
    return any(fault.started <= failure.moment.latest and since <= fault.finished for fault in faults)


def _fatal(attempt: UpdateAttempt, failures: Sequence[_Failure], nodes: int) -> _Failure | None:
    """Return the failure that exceeds the ratio. Each slot counts once."""
    revisions = Revisions(attempt.revisions)
    counted_slots = set()
    removals: list[float] = []
    for failure in sorted(failures, key=lambda failure: failure.moment.latest):
        if failure.task.slot in counted_slots:
            continue
        counted_slots.add(failure.task.slot)
        bisect.insort(removals, failure.removed)
        time = failure.moment.latest
        failed = len(removals) - bisect.bisect_right(removals, time)
        if all(_exceeds(failed, each, nodes) for each in revisions.between(time, time + REACTION_SECONDS)):
            return failure
    return None


def _exceeds(failed: int, revision: Revision, nodes: int) -> bool:
    """Whether this many failed slots call for an action. A global service has a slot on each of the `nodes`."""
    total = nodes if revision.replicas is None else revision.replicas
    policy = revision.policy
    return policy.failure_action != "continue" and failed / max(total, 1) > policy.max_failure_ratio


def _replacements_after(attempt: UpdateAttempt, fatal: _Failure, precedence: Precedence) -> Iterator[Breach]:
    """Find the slots whose new task was created after the failure. One that existed by then may go on."""
    failed = fatal.task
    was_in_progress = not failed.running.has_come and any(update.new is failed for update in attempt.updates)
    for update in attempt.updates:
        created = update.new.created
        is_too_late = precedence.is_before(fatal.moment.plus(REACTION_SECONDS), created)
        # If the failed task was the only one in progress, any later replacement began in spite of it.
        was_only = was_in_progress and update.parallelism == 1
        is_next = was_only and created.latest >= fatal.moment.latest > failed.created.latest
        if update.slot != failed.slot and (is_too_late or is_next):
            message = f"{_action_setting(update.revision)}, but another slot was replaced after a failure"
            events = [fatal.event, start_event(update)]
            since = failed.created.latest
            yield Breach(
                PolicyRule.FAILURE_ACTION, message, update.began.latest, events, since, update, stops_task=True
            )


def _missing_or_wrong_action(
    history: History, attempt: UpdateAttempt, fatal: _Failure, precedence: Precedence
) -> Iterator[Breach]:
    revisions = Revisions(attempt.revisions)
    asked = revisions.before(fatal.moment.latest)
    deadline = _noticed(history, attempt, fatal, asked) + REACTION_SECONDS
    ending = attempt.action.reported if attempt.action else attempt.following
    last_poll_without = ending.time - ending.unseen_seconds if ending else history.ended
    if deadline < last_poll_without:
        shown = revisions.before(ending.time if ending else math.inf)
        wrong = f"reported the state {shown.state}" if shown.state else "reported no update"
        message = f"{_action_setting(asked)}, but the swarm {wrong} after a failure"
        time = max(shown.time, deadline)
        events = [fatal.event]
    elif attempt.action and (wrong_action := _wrong_action(attempt, attempt.action, asked, precedence)):
        message = f"{_action_setting(asked)}, but the swarm {wrong_action}"
        time = attempt.action.reported.time
        events = [fatal.event, report_event(attempt.action.reported)]
    else:
        return
    # A rollback to the version that has failed replaces the tasks that still serve.
    stops_task = ending is not None and ending.time == time and ending.is_rollback and ending.version == attempt.version
    since = fatal.task.created.latest
    yield Breach(PolicyRule.FAILURE_ACTION, message, time, events, since, attempt.began, stops_task=stops_task)


def _noticed(history: History, attempt: UpdateAttempt, fatal: _Failure, asked: Revision) -> float:
    """Return when the orchestrator must know of a failure. Docker first finishes its last batch, with the delay."""
    failed = fatal.moment.latest
    if history.is_swarmd:
        return failed
    batch = [update.ended for update in attempt.updates if update.new.created.latest <= failed]
    ends = [ended.latest + asked.policy.delay_seconds for ended in batch if ended.has_come]
    return max([failed, *ends])


def _wrong_action(attempt: UpdateAttempt, action: Action, asked: Revision, precedence: Precedence) -> str | None:
    """Describe what the swarm did instead of the policy's action."""
    before, reported = action
    allowed = {asked.policy.failure_action, before.policy.failure_action}
    if reported.is_paused:
        must_roll_back = allowed | {reported.policy.failure_action} == {"rollback"} and not reported.is_rollback
        may_have_no_target = attempt.is_return and precedence is CERTAINLY
        return "reported the state paused after a failure" if must_roll_back and not may_have_no_target else None
    since_placed = [update for update in attempt.updates if update.revision.surroundings == before.surroundings]
    has_only_moved = all(update.old.version == attempt.version for update in since_placed)
    undoes_move = has_only_moved and reported.surroundings != before.surroundings
    if reported.version == before.version and not undoes_move:
        return "rolled back to the version that had failed"
    return None if "rollback" in allowed else "rolled back after a failure"


# The action is justified -----------------------------------------------------------------------------------


def _needless_action(
    history: History, attempt: UpdateAttempt, action: Action, slots: Slots, precedence: Precedence
) -> Iterator[Breach]:
    """Find a pause or a rollback that even the strictest count of the failures does not call for."""
    before, reported = action
    just_created = (task for tasks in slots for task in tasks if task.created.latest == reported.time)
    if any(task.version not in (before.version, reported.version) for task in just_created):
        return  # another update has begun and failed between two polls
    # Docker counts anew after each change of the service, and only the slots that are outdated then.
    first = next(each for each in attempt.revisions if history.is_swarmd or each.request == before.request)
    # A failure that the polls show only after the action may have caused it, but is no evidence for that.
    seen_by = max(reported.time, reported.read) + (REACTION_SECONDS if precedence is CERTAINLY else 0.0)
    failed = sum(any(_may_have_failed(history, task, attempt, action, seen_by) for task in tasks) for tasks in slots)
    total = sum(_was_outdated(tasks, first, reported.time) for tasks in slots)
    policies = [each.policy for each in _deciding(attempt, action) if each.policy.failure_action != "continue"]
    is_stop_first = any(policy.order == "stop-first" for policy in policies)
    keeps_last_task = history.is_swarmd and is_stop_first and 0 < failed == total - 1
    share = (total if keeps_last_task else failed) / max(total, 1)
    if any(share > policy.max_failure_ratio for policy in policies):
        return
    ratio_setting = f"{setting_of(before, 'max_failure_ratio')} is {before.policy.max_failure_ratio:g}"
    setting = ratio_setting if policies else _action_setting(before)
    found = f"{counted(failed, 'failure')} in {counted(total, 'slot')}"
    message = f"{setting}, but the swarm reported the state {reported.state} after {found}"
    yield Breach(PolicyRule.FAILURE_ACTION, message, reported.time, [report_event(reported)], first.time, attempt.began)


def _deciding(attempt: UpdateAttempt, action: Action) -> Sequence[Revision]:
    """Return the revisions whose policy may have caused the action. That of a rollback has another policy."""
    before, reported = action
    # A client's change may have overtaken the decision.
    decided = reported.time - reported.unseen_seconds - REACTION_SECONDS
    recent = Revisions(attempt.revisions).between(min(decided, before.time), before.time)
    earlier = [each for each in recent if decided < before.time and not each.is_paused]
    return [*earlier, before, reported] if reported.is_paused else [*earlier, before]


def _may_have_failed(history: History, task: TaskLife, attempt: UpdateAttempt, action: Action, seen_by: float) -> bool:
    """Docker also counts a task that was stopped, and monitors for a second more than a longer `delay`."""
    first = attempt.revisions[0]
    if task.version != attempt.version or task.left.latest < first.time - first.unseen_seconds:
        return False
    if task.timed_out.has_come and task.timed_out.earliest <= seen_by:
        return True
    was_stopped = not task.has_failed and task.killed == math.inf
    if not task.ended.has_come or task.ended.earliest > seen_by or (was_stopped and history.is_swarmd):
        return False
    deciding = _deciding(attempt, action)
    period = max(map(_monitor_seconds, deciding))
    if not history.is_swarmd:
        period = max(period, *(each.policy.delay_seconds + 1 for each in deciding)) + REACTION_SECONDS
    return not CERTAINLY.is_before(task.running.plus(period), task.ended)


def _was_outdated(tasks: Sequence[TaskLife], first: Revision, until: float) -> bool:
    """Whether the slot had no task of the new version at that revision, and existed until that time."""
    earlier = [task for task in tasks if task.created.latest < until]
    present = [task for task in earlier if until < task.removed]
    was_current = any(task.version == first.version and task.created.latest < first.time for task in present)
    # A task that has already ended shows no removal, so any removal since the latest task's creation decides.
    was_removed = any(earlier[-1].created.earliest <= task.removed <= until for task in earlier)
    return bool(earlier) and earlier[-1].removed > until and not (was_removed or was_current)


def _monitor_seconds(revision: Revision) -> float:
    return revision.policy.monitor_seconds or _DEFAULT_MONITOR_SECONDS


def _action_setting(revision: Revision) -> str:
    return f"{setting_of(revision, 'failure_action')} is {revision.policy.failure_action}"
