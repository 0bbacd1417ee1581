"""Decides whether the old version would have lost the same requests without the new one's changes. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.causes.advice import DOWN_CAUSES, STOP_CAUSES, Cause
from pytest_swarm.analysis.causes.blame import Blame
from pytest_swarm.analysis.causes.circumstances import Circumstances
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import operations_behind

FAILED_BEFORE = "the old version failed these requests before the release began"
_OF_A_STALE_ROUTE = (Cause.PROXY, Cause.STALE_ADDRESS)
_OF_THE_POLICY = frozenset({"replicas", "update_config"})


def why_preexisting(blame: Blame, services: Sequence[Circumstances]) -> str:
    """Return the evidence that the old version has this fault too, or "" if there is none."""
    run = blame.losses[0].run
    facts = run.facts
    # A tie has no certain cause, and after a crash, the gap is the new version's doing.
    if blame.rivals or any(task.has_failed for task in run.tasks):
        return ""
    # A rollback stops tasks of the new version, and a drain or a failed update is no ordinary release.
    operations = operations_behind(run.ledger.phases, [(loss.began, loss.ended) for loss in blame.losses])
    if [operation.kind for operation in operations] != [OperationKind.UPDATE] or operations[0].has_failed:
        return ""
    if blame.cause in STOP_CAUSES and _has_stopped_only_old_tasks(run):
        return "the tasks that stopped ran the old version, with its own stop signal and grace period"
    if facts.deploy_changes is None:
        return ""
    # With any other policy, a gap depends on how the new version starts.
    stops_all_first = facts.order == "stop-first" and facts.is_replaced_at_once
    has_same_policy = _OF_THE_POLICY.isdisjoint(facts.deploy_changes)
    if blame.cause in DOWN_CAUSES and run.gaps and stops_all_first and has_same_policy:
        return (
            f"both versions give {facts.name} the same replicas and update policy, so any release that restarts it "
            "has a downtime; its length was not compared"
        )
    has_same_routing = not facts.deploy_changes and "networks" not in facts.changed_settings
    if blame.cause in _OF_A_STALE_ROUTE and has_same_routing and _is_untouched(facts.caller, services):
        return f"the release changes neither {facts.caller} nor how {facts.name} is updated and reached"
    return ""


def _has_stopped_only_old_tasks(run: Circumstances) -> bool:
    stopped = [task for task in run.tasks if run.change_started <= task.left_service <= run.change_ended]
    return bool(stopped) and all(task.started < run.change_started for task in stopped)


def _is_untouched(name: str, services: Sequence[Circumstances]) -> bool:
    return any(run.facts.name == name and not run.changes for run in services)
