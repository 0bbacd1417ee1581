"""Detects from the API's JSON that a service's tasks fail permanently, so that waiting for them is pointless."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence

from pytest_swarm.cluster.services.conditions import (
    FAILED_STATES,
    LIVE_STATES,
    ApiObject,
    OperationFailed,
    describe_slot,
    is_live,
    is_running,
    is_updating,
    may_exit,
    parse_timestamp,
    revision_of,
    slot_of,
    state_of,
    stopping_tasks,
)
from pytest_swarm.cluster.services.pins import explain_own_constraint, explain_pin_to_volume
from pytest_swarm.cluster.services.service_options import NANOSECONDS
from pytest_swarm.cluster.services.service_spec import update_policy
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import CannotSucceed

_MISSING_IMAGE = "no such image"
_FATAL_ERRORS = ("executable file not found", _MISSING_IMAGE, "no such file or directory", "invalid mount config")
_FATAL_ATTEMPTS = 2  # how many tasks must fail with the same fatal error
_CRASH_LOOP_FAILURES = 3  # identical failures in one slot; the managers keep five tasks per slot
_SLOW_ATTEMPT_SECONDS = 60.0  # after faster attempts, a third one costs little
_DEPENDENCY_SECONDS = 60.0  # how long a dependency, such as a database, may take to be ready once it is running
_HOST_PORT = "host-mode port already in use"
_CONSTRAINTS = "scheduling constraints not satisfied"
_MAX_REPLICAS = "max replicas per node"
_RESOURCES = "insufficient resources"
_PLATFORM = "unsupported platform"
_PLUGIN = "missing plugin"
_EXITED_CLEANLY = "exit code 0; if it should run only once, set deploy.restart_policy.condition to on-failure"


class CannotConverge(OperationFailed, CannotSucceed):
    """A service shows early that its tasks will not run. Left alone, the wait would end with either error."""


def permanent_failure(
    service: ApiObject,
    tasks: Sequence[ApiObject],
    superseded: Collection[str] = (),
    earlier: Collection[str] = (),
    all_tasks: Callable[[], Sequence[ApiObject]] = lambda: (),
) -> str:
    """Return why the service's tasks will never run or complete, or "" while they still may.

    Tasks of older revisions and `superseded` tasks are ignored. The `earlier` tasks ended before the wait began and
    are no sign of a crash loop: a test may have killed them one by one. `all_tasks` lists the tasks of all services.
    """
    current = _current_tasks(service, tasks, superseded)
    failed = _failed_tasks(service, current)
    if not failed:
        return ""
    if not is_updating(service) and (exhausted := _out_of_restarts(service, tasks, failed)):
        return f"{describe_slot(exhausted)} is not started again: {_error_of(exhausted)}"
    if any(map(is_running, current)):
        return ""
    for error, count in Counter(map(_error_of, failed)).items():
        if count >= _FATAL_ATTEMPTS and any(fatal in error.lower() for fatal in _FATAL_ERRORS):
            return f"its tasks cannot start: {error}"
    repeats = _repeats_of_last([task for task in failed if task["ID"] not in earlier])
    if len(repeats) < _CRASH_LOOP_FAILURES:
        return ""
    last = repeats[-1]
    if state_of(last) != "complete" and changed_at(last) < dependencies_ready_at(all_tasks(), service["ID"]):
        return ""
    return f"{describe_slot(last)} ended {len(repeats)} times in the same way: {_error_of(last)}"


def slow_failure(
    service: ApiObject,
    tasks: Sequence[ApiObject],
    superseded: Collection[str] = (),
    earlier: Collection[str] = (),
    all_tasks: Callable[[], Sequence[ApiObject]] = lambda: (),
) -> str:
    """Return why a third attempt is not worth its minutes, or "". The arguments are those of `permanent_failure`.

    A task that is killed as unhealthy has had its whole start period. Its second attempt is final if it was that slow,
    and began when all dependencies were ready.
    """
    current = _current_tasks(service, tasks, superseded)
    repeats = _repeats_of_last([task for task in _failed_tasks(service, current) if task["ID"] not in earlier])
    if len(repeats) < 2 or any(map(is_running, current)):
        return ""
    previous, last = repeats[-2:]
    began = changed_at(previous) + (lookup(service, "Spec.TaskTemplate.RestartPolicy.Delay") or 0) / NANOSECONDS
    seconds = changed_at(last) - began
    if seconds < _SLOW_ATTEMPT_SECONDS or began < dependencies_ready_at(all_tasks(), service["ID"]):
        return ""
    return f"{describe_slot(last)} ended twice in the same way, last after {seconds:.0f} s: {_error_of(last)}"


def lacks_image(message: str) -> bool:
    """Whether a message quotes the error of a task whose node does not have its image."""
    return _MISSING_IMAGE in message.lower()


def is_unplaced(task: ApiObject) -> bool:
    """Whether the scheduler found no node for the task, for a reason that time alone may not remove."""
    is_waiting = state_of(task) == "pending" and task["DesiredState"] in ("ready", "running")
    reasons = _HOST_PORT, _CONSTRAINTS, _MAX_REPLICAS, _RESOURCES, _PLATFORM, _PLUGIN
    return is_waiting and any(reason in _error_of(task) for reason in reasons)


def placement_failure(service: ApiObject, all_tasks: Sequence[ApiObject], nodes: Sequence[ApiObject]) -> str:
    """Return why a task of the service has no node, with the remedy; "" while a node may still become free."""
    unplaced = [task for task in all_tasks if task["ServiceID"] == service["ID"] and is_unplaced(task)]
    is_settled = all(node["Status"]["State"] == "ready" for node in nodes) and not any(
        task.get("NodeID") for task in stopping_tasks(all_tasks)
    )
    if not unplaced or not is_settled:
        return ""
    error = _error_of(unplaced[0])
    if _RESOURCES in error:
        # A job frees its resources when it completes.
        may_free = any(is_live(task) and task.get("NodeID") and _reserves_until_exit(task) for task in all_tasks)
        return "" if may_free else f"{error}; lower the reservations, or add nodes"
    if _HOST_PORT not in error and _MAX_REPLICAS not in error:
        if _PLATFORM in error or _PLUGIN in error:
            return f"{error}; leave the service out, or give it an image and drivers that run here"
        pin = explain_own_constraint(service["Spec"], nodes) or explain_pin_to_volume(service["Spec"], nodes)
        remedy = pin or "change its constraints, or the nodes' labels"
        return f"{error}; {remedy}"
    if may_exit(service) and not is_updating(service):
        return ""
    if is_updating(service) and update_policy(service["Spec"]).order == "start-first":
        return f"{error}; the order start-first needs a spare node: add one, run a replica fewer, or use stop-first"
    if _CONSTRAINTS in error:
        return f"{error}; run fewer replicas: constraints limit its nodes, and a volume limits them to one"
    return f"{error}; each task needs a node of its own: run fewer replicas, or more than {len(nodes)} nodes"


def _current_tasks(service: ApiObject, tasks: Sequence[ApiObject], superseded: Collection[str]) -> list[ApiObject]:
    revision = revision_of(service["Spec"]["TaskTemplate"])
    return [task for task in tasks if revision_of(task["Spec"]) == revision and task["ID"] not in superseded]


def _failed_tasks(service: ApiObject, tasks: Sequence[ApiObject]) -> list[ApiObject]:
    bad_states = FAILED_STATES if may_exit(service) else (*FAILED_STATES, "complete")
    return [task for task in tasks if state_of(task) in bad_states]


def _repeats_of_last(failed: Sequence[ApiObject]) -> list[ApiObject]:
    """Return the latest failure and those like it in its slot, oldest first."""
    if not failed:
        return []
    last = max(failed, key=changed_at)
    alike = [task for task in failed if (slot_of(task), _error_of(task)) == (slot_of(last), _error_of(last))]
    return sorted(alike, key=changed_at)


def _reserves_until_exit(task: ApiObject) -> bool:
    may_complete = "JobIteration" in task or lookup(task, "Spec.RestartPolicy.Condition") in ("none", "on-failure")
    return may_complete and bool(lookup(task, "Spec.Resources.Reservations"))


def _out_of_restarts(service: ApiObject, tasks: Sequence[ApiObject], failed: Sequence[ApiObject]) -> ApiObject | None:
    """Return the last task of a slot in which the restart policy allows no further attempt."""
    policy = service["Spec"]["TaskTemplate"].get("RestartPolicy") or {}
    if policy.get("Condition") != "none" and not policy.get("MaxAttempts"):
        return None
    good_states = (*LIVE_STATES, "complete") if may_exit(service) else LIVE_STATES
    filled = {slot_of(task) for task in tasks if state_of(task) in good_states}
    abandoned = [task for task in failed if slot_of(task) not in filled and task["DesiredState"] == "shutdown"]
    replicas = (service["Spec"]["Mode"].get("Replicated") or {}).get("Replicas")
    # Empty slots may be left over from before the service was scaled down.
    return max(abandoned, key=changed_at) if abandoned and (replicas is None or len(filled) < replicas) else None


def dependencies_ready_at(tasks: Sequence[ApiObject], service_id: str) -> float:
    """Return the Unix time after which no other service can explain a failure. Failing services do not count."""
    others = [task for task in tasks if task.get("ServiceID") != service_id]
    failing = {(task.get("ServiceID"), slot_of(task)) for task in others if state_of(task) in FAILED_STATES}
    healthy = [task for task in others if is_live(task) and (task.get("ServiceID"), slot_of(task)) not in failing]
    if any(state_of(task) != "running" for task in healthy):
        return math.inf
    return max((changed_at(task) + _DEPENDENCY_SECONDS for task in healthy), default=0.0)


def changed_at(task: ApiObject) -> float:
    return parse_timestamp(task["Status"]["Timestamp"])


def _error_of(task: ApiObject) -> str:
    return _EXITED_CLEANLY if state_of(task) == "complete" else str(task["Status"].get("Err") or "no error reported")
