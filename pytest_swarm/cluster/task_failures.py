"""When is it pointless to wait for a service's tasks any longer? Answers from the API's own JSON. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence

from pytest_swarm.cluster.conditions import (
    LIVE_STATES,
    ApiObject,
    describe_place,
    is_running,
    is_under_way,
    may_end,
    moment_of,
    place_of,
    version_of,
)

_NEVER_STARTS = ("executable file not found", "no such image", "no such file or directory", "invalid mount config")
"""What engines say of a container that no repetition starts."""
_ATTEMPTS_ENOUGH = 2
_REPEATED = 3
"""So many failures of one place with the same error are no accident. The managers remember five."""
_SETTLING_SECONDS = 60.0
"""How long after the start of other services, such as a database, a task may still fail for want of them."""
_FAILED = ("failed", "rejected")
_HAS_ENDED_WELL = "exit code 0; if it is to run only once, set deploy.restart_policy.condition to on-failure"


def dead_end(
    service: ApiObject,
    tasks: Sequence[ApiObject],
    superseded: Collection[str] = (),
    earlier: Collection[str] = (),
    all_tasks: Callable[[], Sequence[ApiObject]] = lambda: (),
) -> str:
    """Why its tasks will not come to run or to complete; empty as long as they may.

    Those of earlier versions and the `superseded` tell nothing. The `earlier` ones had ended before anybody waited:
    somebody may have killed them one after another. `all_tasks` asks for the tasks of all services.
    """
    newest = version_of(service["Spec"]["TaskTemplate"])
    own = [task for task in tasks if version_of(task["Spec"]) == newest and task["ID"] not in superseded]
    ended = _FAILED if may_end(service) else (*_FAILED, "complete")
    failed = [task for task in own if task["Status"]["State"] in ended]
    if not failed:
        return ""
    if not is_under_way(service) and (given_up := _given_up(service, tasks, failed)):
        return f"{describe_place(given_up)} is not started again: {_error_of(given_up)}"
    if any(map(is_running, own)):
        return ""
    for error, count in Counter(map(_error_of, failed)).items():
        if count >= _ATTEMPTS_ENOUGH and any(sign in error.lower() for sign in _NEVER_STARTS):
            return f"its tasks cannot start: {error}"
    recent = [task for task in failed if task["ID"] not in earlier]
    if len(recent) < _REPEATED:
        return ""
    last = max(recent, key=_moment)
    alike = [task for task in recent if (place_of(task), _error_of(task)) == (place_of(last), _error_of(last))]
    if len(alike) < _REPEATED:
        return ""
    if last["Status"]["State"] != "complete" and _moment(last) < _settled(all_tasks(), service["ID"]):
        return ""
    return f"{describe_place(last)} ended {len(alike)} times in the same way: {_error_of(last)}"


def _given_up(service: ApiObject, tasks: Sequence[ApiObject], failed: Sequence[ApiObject]) -> ApiObject | None:
    """The last task of a place where the restart policy allows no other."""
    policy = service["Spec"]["TaskTemplate"].get("RestartPolicy") or {}
    if policy.get("Condition") != "none" and not policy.get("MaxAttempts"):
        return None
    good = (*LIVE_STATES, "complete") if may_end(service) else LIVE_STATES
    kept = {place_of(task) for task in tasks if task["Status"]["State"] in good}
    over = [task for task in failed if place_of(task) not in kept and task["DesiredState"] == "shutdown"]
    replicas = (service["Spec"]["Mode"].get("Replicated") or {}).get("Replicas")
    # Places may be left from before the service was scaled down.
    return max(over, key=_moment) if over and (replicas is None or len(kept) < replicas) else None


def _settled(tasks: Sequence[ApiObject], service_id: str) -> float:
    """From when on no other service can be the reason, seconds since the epoch. Those that fail themselves are none."""
    others = [task for task in tasks if task.get("ServiceID") != service_id]
    failing = {(task.get("ServiceID"), place_of(task)) for task in others if task["Status"]["State"] in _FAILED}
    live = [task for task in others if task["Status"]["State"] in LIVE_STATES]
    sound = [task for task in live if (task.get("ServiceID"), place_of(task)) not in failing]
    if any(task["Status"]["State"] != "running" for task in sound):
        return math.inf
    return max((_moment(task) + _SETTLING_SECONDS for task in sound), default=0.0)


def _moment(task: ApiObject) -> float:
    return moment_of(task["Status"]["Timestamp"])


def _error_of(task: ApiObject) -> str:
    if task["Status"]["State"] == "complete":
        return _HAS_ENDED_WELL
    return str(task["Status"].get("Err") or "it gave no reason")
