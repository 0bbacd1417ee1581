"""Judges the history of one service by its update policy. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.audits.policy import PolicyRule, PolicyViolation, ServicePolicy
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.breaches import Breach
from pytest_swarm.checks.policy.evidence import TaskEvidence
from pytest_swarm.checks.policy.history import History, around, with_unseen_policies
from pytest_swarm.checks.policy.moments import BLIND_SECONDS, CERTAINLY, POSSIBLY
from pytest_swarm.checks.policy.replacements import SlotUpdate, updates_of
from pytest_swarm.checks.policy.rules import breaches_of, overlaps
from pytest_swarm.checks.policy.serving import serving_counts
from pytest_swarm.checks.policy.tasks import lives_by_slot

_MAX_VIOLATIONS = 20


def check_history(history: History, operations: Sequence[Operation]) -> ServicePolicy:
    """Return the violations, the rules that the history cannot decide, and the serving tasks."""
    history = with_unseen_policies(history)
    slots = lives_by_slot(history, operations)
    replacements = [update for tasks in slots for update in updates_of(history, tasks)]
    updates = [update for update in replacements if update.new.origin]
    evidence = TaskEvidence(history, [each for each in operations if each.is_fault], slots, updates)
    breaches = breaches_of(evidence, CERTAINLY)
    doubtful = {breach.rule for breach in breaches_of(evidence, POSSIBLY)}
    has_unseen_end = history.revisions[-1].is_in_progress and history.unobserved_seconds > BLIND_SECONDS
    if has_unseen_end or updates != replacements:
        doubtful = set(PolicyRule) - {PolicyRule.HEALTH}
    broken = {breach.rule for breach in breaches}
    withdrawals = {update.old.id: update.old.withdrawn for update in updates if update.old.withdrawn.has_come}
    unseen = {task: when.earliest for task, when in withdrawals.items() if when.latest - when.earliest > BLIND_SECONDS}
    # Without polls, the outages are as long as they may have been. A budget is broken only by what is certain.
    serving = serving_counts(evidence.tasks, _first_count(history), joined={}, left=unseen)
    at_most = serving_counts(evidence.tasks, _first_count(history), joined=_unseen_runs(evidence), left={})
    fewest = min(at_most, key=lambda count: count.tasks)
    replicas = around(history.revisions, fewest.since)[-1].replicas
    early = [each for each in updates if each.revision.allows_early_start and overlaps(each, CERTAINLY)]
    return ServicePolicy(
        service=history.service,
        replacements=len(replacements),
        fewest_serving=fewest.tasks,
        replicas=serving[0].tasks if replicas is None else replicas,
        violations=tuple(_violation(breach, operations) for breach in breaches[:_MAX_VIOLATIONS]),
        violation_count=len(breaches),
        untested=tuple(rule for rule in PolicyRule if rule in doubtful - broken),
        early_starts=sum(each.revision.policy.order == "stop-first" for each in early),
        full_name=history.full_name,
        serving=tuple(serving),
        minimum=_minimum(history, updates, serving[0].tasks),
    )


def _unseen_runs(evidence: TaskEvidence) -> dict[str, float]:
    """Return the earliest time for each task that began to serve without a poll. The last poll is a lower bound."""
    runs = {each.task: each for each in reversed(evidence.history.transitions) if each.state == "running"}
    return {
        task.id: max(task.running.earliest, run.time - run.unseen_seconds)
        for task in evidence.tasks
        if (run := runs.get(task.id)) and run.unseen_seconds > BLIND_SECONDS
    }


def _minimum(history: History, updates: Sequence[SlotUpdate], at_first: int) -> int | None:
    """Return the fewest replicas that the service had or wanted, less those that its policy may stop at once."""
    if not updates:
        return None
    replicas = min([at_first, *(each.replicas for each in history.revisions if each.replicas is not None)])
    policies = {update.revision.policy for update in updates}
    stopped = [policy.parallelism or replicas for policy in policies if policy.order == "stop-first"]
    return max(replicas - max(stopped, default=0), 0)


def _first_count(history: History) -> float:
    """Return when the load began, or its first poll if that shows tasks which may have been serving by then."""
    first_poll = [each.time for each in history.transitions[:1] if not each.unseen_seconds]
    polled = [each for each in history.transitions if each.unseen_seconds <= BLIND_SECONDS]
    runs = [each for each in polled if each.state == each.desired == "running"]
    maybe_earlier = [each.time for each in runs if each.time - each.unseen_seconds < history.began]
    return max([history.began, *first_poll, *maybe_earlier])


def _violation(breach: Breach, operations: Sequence[Operation]) -> PolicyViolation:
    """Return the witness of a breach. Its disturbance is the last operation that began during the interrupted step."""
    if breach.rule is not PolicyRule.FAILURE_ACTION:  # a task's death makes no orchestrator forget an update
        operations = [operation for operation in operations if not operation.killed_task]
    between = [operation for operation in operations if breach.since < operation.started <= breach.time]
    active = [each for each in operations if each.is_fault and each.started <= breach.time <= each.finished]
    # A poll may show the step only after its disturbance.
    nested = [each for each in operations if each.started <= breach.time and _interrupts(each, operations, breach.time)]
    disturbance = max(between or active or nested, key=lambda operation: operation.started, default=None)
    return PolicyViolation(
        rule=breach.rule,
        message=breach.message,
        time=breach.time,
        stops_task=breach.stops_task,
        events=tuple(sorted(breach.events, key=lambda event: event.time)),
        disturbance=disturbance.label if disturbance else "",
    )


def _interrupts(operation: Operation, operations: Sequence[Operation], time: float) -> bool:
    """Whether the operation began during a change that was still in progress at this time."""
    changes = (each for each in operations if not each.is_fault and time <= each.finished)
    return any(change.started < operation.started for change in changes)
