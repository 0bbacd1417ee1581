"""The properties of `failure_action`: it happens exactly when the failures call for it, and restores what served."""

import math
from collections.abc import Iterator, Mapping, Sequence

from orchestrator.model.service import FailureAction, UpdateOrder, UpdateState
from tests.simulation.search.pace import replacements_of
from tests.simulation.search.truth import Change, TrueTask, TrueUpdate, Truth, Violation

REACTION_SECONDS = 0.5
"""How long the leader may take to act on a failure."""
COMMIT_SECONDS = 0.15
"""An action that never came has no time of decision. Whatever follows a failure this soon may have overtaken it."""
DETECTION_SECONDS = 0.15
"""An agent measures a task's lifetime, and may differ by this much from the container's own."""

Restarts = Mapping[str, Sequence[float]]
"""By node ID: when its daemon was killed."""
Elections = Sequence[tuple[float, float]]
"""When a leader was lost, and when the next was elected."""


def broken_failure_handling(truth: Truth, restarts: Restarts, elections: Elections) -> Iterator[Violation]:
    for update, following in zip(truth.updates[1:], [*truth.updates[2:], None], strict=True):
        action = _action_of(update, following)
        if action is not None:
            yield from _justified(truth, update, action)
        if action is not None and _is_rollback(update, action):
            yield from _restored(truth, update, action)
        yield from _required(truth, update, action, restarts, elections)


def _action_of(update: TrueUpdate, following: TrueUpdate | None) -> Change | None:
    """The pause or the automatic rollback."""
    paused = next((change for change in update.changes if change.is_paused), None)
    if paused is None and following is not None:
        first = following.changes[0]
        return first if following.is_rollback and not first.is_by_user else None
    return paused


def _is_rollback(update: TrueUpdate, action: Change) -> bool:
    """A rollback whose version already has a failed task begins and pauses in one commit."""
    return not action.is_paused or (action.state is UpdateState.ROLLBACK_PAUSED and not update.is_rollback)


def _reported(task: TrueTask) -> float:
    """When the managers learned that the task had failed or was not ready."""
    return min(task.ended if task.has_failed else math.inf, task.unready if task.unready < task.withdrawn else math.inf)


def _lifetime(task: TrueTask) -> float:
    """How long the task had been ready when it failed."""
    failed = min(task.container.failed_at, task.container.exited_at, task.unready)
    return failed - task.container.ready_at if task.container.ready_at < failed else 0.0


def _justified(truth: Truth, update: TrueUpdate, action: Change) -> Iterator[Violation]:
    now = action.time
    policy = update.policy_at(action.decided)
    # The managers date a task by its reports, which an outage delays.
    failing = [
        task
        for task in truth.tasks.values()
        if task.version == update.version
        and _reported(task) < math.inf
        and (task.left if task.has_failed else math.inf) >= update.changes[0].decided
        and min(_lifetime(task), task.ended - task.running) <= policy.monitor + DETECTION_SECONDS
    ]
    failing.sort(key=_reported)
    failed = [task for task in failing if _reported(task) <= action.decided]
    slots = truth.slots_at(action.decided)
    untouched = {task.slot for task in truth.serving_at(update.began) if task.version == update.version}

    def calls_for_it(tasks: list[TrueTask]) -> bool:
        count = len({task.slot for task in tasks})
        total = max(len(slots - untouched), 1)
        # The slot whose old task stop-first keeps can never be tried, so it counts as failed.
        is_kept = policy.order is UpdateOrder.STOP_FIRST and 0 < count == total - 1
        is_halting = policy.failure_action is not FailureAction.CONTINUE
        return is_halting and (count + is_kept) / total > policy.max_failure_ratio

    seconds = update.end_of(action) - now if action.is_paused else math.inf
    if not calls_for_it(failed):
        # The action is wrong only until further failures call for it.
        due = (_reported(task) for count, task in enumerate(failing, 1) if calls_for_it(failing[:count]))
        early = min(seconds, next(due, math.inf) - now)
        yield Violation("failure_action", f"{action.state} after {len(failed)} failures in {len(slots)} slots", early)
    elif not calls_for_it([task for task in failed if task.unready <= now or not task.died_with_node]):
        yield Violation("node fault", f"{action.state}, because a task died with its node")
    must_roll_back = policy.failure_action is FailureAction.ROLLBACK
    if must_roll_back and not _is_rollback(update, action) and _version_before(update) != update.version:
        yield Violation("failure_action", "paused instead of rolling back", seconds)
    if _is_rollback(update, action) and not must_roll_back:
        yield Violation("failure_action", "rolled back instead of pausing")


def _unfinished_before(update: TrueUpdate) -> list[TrueUpdate]:
    """The update, and those that it has interrupted one after the other, latest first."""
    chain = [update]
    while (last := chain[-1].previous.changes[-1]).is_active or last.is_paused:
        if chain[-1].is_rollback and not chain[-1].changes[0].is_by_user:
            break
        chain.append(chain[-1].previous)
    return chain


def _version_before(update: TrueUpdate) -> str:
    first = _unfinished_before(update)[-1]
    is_automatic = first.is_rollback and not first.changes[0].is_by_user
    return first.version if is_automatic else first.previous.version


def _restored(truth: Truth, update: TrueUpdate, rollback: Change) -> Iterator[Violation]:
    chain = _unfinished_before(update)
    served = {task.version for each in chain for task in truth.serving_at(each.began)}
    paused = {each.version for each in chain if any(change.is_paused for change in each.changes)}
    if rollback.version not in {_version_before(update), *(served - paused)}:
        yield Violation("rollback target", f"{rollback.version} was restored, which did not serve before the update")
    replicas = [change.service.spec.replicas for change in update.changes]
    if len(set(replicas)) > 1 and rollback.service.spec.replicas != replicas[-1]:
        yield Violation("rollback target", "the rollback undid a scaling")


def _required(
    truth: Truth, update: TrueUpdate, action: Change | None, restarts: Restarts, elections: Elections
) -> Iterator[Violation]:
    acted = action.time if action else math.inf
    failures = sorted(_certain_failures(truth, update, restarts), key=_reported)
    for fatal in failures:
        now = _reported(fatal)
        policy = update.policy_at(now)
        failed_slots = {task.slot for task in failures if _reported(task) <= now < task.removed - COMMIT_SECONDS}
        is_new_slot = not any(task.slot == fatal.slot and _reported(task) < now for task in failures)
        total = max(len(truth.slots_at(time)) for time in (now, now + REACTION_SECONDS))
        if not is_new_slot or len(failed_slots) <= policy.max_failure_ratio * total:
            continue
        if update.policy_at(now + COMMIT_SECONDS) != policy:
            return
        # A leader that is lost takes its last decision with it.
        due = max([now, *(elected for lost, elected in elections if lost <= now + COMMIT_SECONDS)])
        late = min(acted, update.until, truth.cluster.clock.now) - due
        if late > REACTION_SECONDS:
            yield Violation("failure_action", f"no {policy.failure_action} after the failure of {fatal}", late)
        for each in replacements_of(truth):
            if now < each.new.creation_decided and each.new.created < update.until:
                yield Violation("failure_action", f"{each.new} began after the failure of {fatal}")
        return


def _certain_failures(truth: Truth, update: TrueUpdate, restarts: Restarts) -> Iterator[TrueTask]:
    """The failures that count under any reading of the manual."""
    completed = next((change.time for change in update.changes if not change.is_active), math.inf)
    # Once an update has completed, a change of the service ends the wait for late reports.
    forgotten = next((each.time for each in update.changes if each.is_by_user and each.time > completed), math.inf)
    replacements = replacements_of(truth)
    for task in truth.tasks.values():
        reported = _reported(task)
        if task.version != update.version or not update.began <= task.created < completed or task.died_with_node:
            continue
        was_moved = task.evicted <= reported if task.has_failed else task.evicted < math.inf
        if was_moved and task.withdrawal_decided <= reported:
            continue  # its move was decided before the report, so its replacement is monitored instead
        is_first_attempt = any(each.new is task and not each.is_retry for each in replacements)
        is_monitored = reported <= completed or task.running <= completed or is_first_attempt
        is_late_report = task.container.failed_at < forgotten <= reported
        if reported >= update.until or is_late_report or not is_monitored:
            continue
        policies = truth.policies_between(task.created, reported)
        if any(each.failure_action is FailureAction.CONTINUE for each in policies):
            continue
        was_watched = not any(task.created <= time <= reported for time in restarts.get(task.task.node_id, ()))
        if was_watched and _lifetime(task) < min(each.monitor for each in policies) - DETECTION_SECONDS:
            yield task
