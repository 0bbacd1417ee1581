"""When is a cluster ready, a service converged, a node empty? Answers from the API's own JSON. Pure."""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.image_names import satisfies
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.waiting import Done, NotYet

__tracebackhide__ = is_expected
ApiObject = Mapping[str, Any]

# The states in which a task may still hold a container, in swarm mode's order.
LIVE_STATES = frozenset(
    ["new", "pending", "assigned", "accepted", "preparing", "ready", "starting", "running"],
)

# How the update of a service may end, in the API's words; one that was never updated says nothing.
UPDATED = frozenset(["", "completed"])
ROLLED_BACK = UPDATED | {"rollback_completed"}
AT_REST = ROLLED_BACK | {"paused", "rollback_paused"}
_ON_THE_WAY = {"updating": "completed", "rollback_started": "rollback_completed"}


_MAY_END = ("none", "on-failure")
"""Conditions of a restart policy under which a task that has ended well is not started again."""


class OperationFailed(ExpectedError):
    """The cluster gave up on what was asked of it, and waiting longer cannot help."""


def nodes_ready(nodes: Sequence[ApiObject], expected: int, managers: int) -> Done[None] | NotYet:
    """All expected nodes are Ready, the managers reachable, and one of them leads."""
    ready = [node for node in nodes if node["Status"]["State"] == "ready"]
    if len(ready) < expected:
        return NotYet(f"{len(ready)} of {expected} nodes ready; {describe_nodes(nodes)}")
    statuses = [node.get("ManagerStatus") or {} for node in nodes]
    reachable = sum(status.get("Reachability") == "reachable" for status in statuses)
    if reachable < managers:
        return NotYet(f"{reachable} of {managers} managers reachable; {describe_nodes(nodes)}")
    if not any(status.get("Leader") for status in statuses):
        return NotYet(f"no leader; {describe_nodes(nodes)}")
    return Done(None)


def is_running(task: ApiObject) -> bool:
    """Whether the task runs and is to go on running."""
    return bool(task["DesiredState"] == task["Status"]["State"] == "running")


def service_converged(
    service: ApiObject,
    tasks: Sequence[ApiObject],
    image: str | None = None,
    *,
    superseded: Collection[str] = (),
    down: Collection[str] = (),
    ends: Collection[str] = UPDATED,
) -> Done[None] | NotYet:
    """The wanted number of tasks run the wanted image, and everything else has stopped.

    A job has converged when its tasks have completed; so has a task that ended well and is not to be started again.

    `superseded` are tasks that a forced update has to replace although their image is right; `down` are the ids of
    nodes that are down: what is to stop there does so when they are back.
    `ends` are the ends of an update that were asked for, or no concern of who asks now.
    Raises OperationFailed when the update has ended as something else, or can only do so.
    """
    state = update_state(service)
    image = _as_specified(service, image)
    completed = _completed(service, tasks, image, superseded)
    wanted = max(0, _wanted_tasks(service, tasks, completed) - completed)
    # Docker's swarm mode calls it a failure if a task ends soon, even if that is what it is for.
    has_done_all = state == "paused" and completed > 0 and wanted == 0
    if _ON_THE_WAY.get(state, state) not in ends and not has_done_all:
        message = (service.get("UpdateStatus") or {}).get("Message", "")
        raise OperationFailed(f"the update ended as {state}: {message}")
    if _is_job(service):
        return _job_completed(service, tasks)
    running = [task for task in tasks if is_running(task)]
    current = [task for task in running if _runs(task, image) and task["ID"] not in superseded]
    leaving = [task for task in leaving_tasks(tasks) if task.get("NodeID") not in down]
    if len(current) != wanted or len(running) != wanted:
        return NotYet(f"{len(current)} of {wanted} tasks run as wanted; {describe_tasks(tasks)}")
    if leaving:
        return NotYet(f"{len(leaving)} old tasks have not stopped; {describe_tasks(leaving)}")
    if state in _ON_THE_WAY:
        return NotYet(f"update status is {state}")
    return Done(None)


def half_updated(service: ApiObject, tasks: Sequence[ApiObject], image: str, half: int) -> Done[None] | NotYet:
    """So many tasks run this image, and none is about to leave; or the update has come to another end."""
    if update_state(service) not in (*UPDATED, "updating"):
        return Done(None)
    running = [task for task in tasks if is_running(task)]
    current = sum(_runs(task, _as_specified(service, image)) for task in running)
    if current < half or leaving_tasks(tasks):
        return NotYet(f"{current} of {half} tasks run {image}; {describe_tasks(tasks)}")
    return Done(None)


def leaving_tasks(tasks: Sequence[ApiObject]) -> list[ApiObject]:
    """Return those that are to stop and have not yet."""
    return [task for task in tasks if task["DesiredState"] != "running" and task["Status"]["State"] in LIVE_STATES]


def ended_tasks(tasks: Sequence[ApiObject]) -> frozenset[str]:
    """Return the ids of those that are over."""
    return frozenset(task["ID"] for task in tasks if task["Status"]["State"] not in LIVE_STATES)


def nodes_down(nodes: Sequence[ApiObject]) -> frozenset[str]:
    """Return the ids of the nodes that the managers have given up for now."""
    return frozenset(node["ID"] for node in nodes if node["Status"]["State"] == "down")


def node_is_empty(tasks: Sequence[ApiObject], node_id: str) -> Done[None] | NotYet:
    """No task of any service is left on this node."""
    left = [task for task in tasks if task.get("NodeID") == node_id and task["Status"]["State"] in LIVE_STATES]
    if left:
        return NotYet(f"{len(left)} tasks are still there; {describe_tasks(left, with_nodes=False)}")
    return Done(None)


def old_tasks_noticed(tasks: Sequence[ApiObject], node_id: str, started: float) -> Done[None] | NotYet:
    """No task of a node that started again at this moment, seconds since the epoch, is still said to run from before.

    A node that is back soon was never seen to be down, and its tasks are believed to run until it reports.
    """
    old = [
        task
        for task in tasks
        if task.get("NodeID") == node_id and _is(task, "running") and moment_of(task["Status"]["Timestamp"]) < started
    ]
    if old:
        described = describe_tasks(old, with_nodes=False)
        return NotYet(f"{len(old)} tasks that ended with their node are still said to run; {described}")
    return Done(None)


def moment_of(timestamp: str) -> float:
    """Read a time of the API, which has nanoseconds; returns seconds since the epoch."""
    return datetime.datetime.fromisoformat(timestamp).timestamp()


def update_state(service: ApiObject) -> str:
    """Return the service's update status, or an empty string when it was never updated."""
    status = service.get("UpdateStatus") or {}
    return str(status.get("State") or "")


def is_under_way(service: ApiObject) -> bool:
    """Whether an update or a rollback goes on."""
    return update_state(service) in _ON_THE_WAY


def replicas_of(service: ApiObject) -> int:
    """Return how many replicas the service is to have."""
    return int(service["Spec"]["Mode"]["Replicated"]["Replicas"])


def _is_job(service: ApiObject) -> bool:
    return not {"ReplicatedJob", "GlobalJob"}.isdisjoint(service["Spec"]["Mode"])


def _job_completed(service: ApiObject, tasks: Sequence[ApiObject]) -> Done[None] | NotYet:
    """Each task of the job's newest run has completed, as many as were asked for."""
    run = _run_of(service.get("JobStatus") or {})
    own = [task for task in tasks if _run_of(task) == run]
    completed = sum(_is(task, "complete") for task in own)
    mode = service["Spec"]["Mode"]
    wanted = (mode.get("ReplicatedJob") or {}).get("TotalCompletions")
    if wanted is None:
        wanted = max(1, sum(_is(task, "complete") or task["Status"]["State"] in LIVE_STATES for task in own))
    if completed < wanted:
        return NotYet(f"{completed} of {wanted} tasks have completed; {describe_tasks(own)}")
    return Done(None)


def _run_of(holder: ApiObject) -> int:
    return int((holder.get("JobIteration") or {}).get("Index") or 0)


def may_end(service: ApiObject) -> bool:
    """Whether a task that ends with exit code 0 has done what it was for."""
    policy = service["Spec"]["TaskTemplate"].get("RestartPolicy") or {}
    return _is_job(service) or policy.get("Condition") in _MAY_END


def _completed(service: ApiObject, tasks: Sequence[ApiObject], image: str | None, superseded: Collection[str]) -> int:
    """How many places have a task that ended well, as it may, and no other one since."""
    if not may_end(service):
        return 0
    newest = version_of(service["Spec"]["TaskTemplate"])
    busy = {place_of(task) for task in tasks if task["Status"]["State"] in LIVE_STATES}
    over = {
        place_of(task)
        for task in tasks
        if _is(task, "complete")
        and _runs(task, image)
        and task["ID"] not in superseded
        and version_of(task["Spec"]) == newest
    }
    return len(over - busy)


def place_of(task: ApiObject) -> object:
    """The slot, or of a global service the node."""
    return task.get("Slot") or task.get("NodeID")


def _wanted_tasks(service: ApiObject, tasks: Sequence[ApiObject], completed: int) -> int:
    """How many tasks are to run or to have completed; of a global service one on each node chosen for it."""
    if "Replicated" in service["Spec"]["Mode"]:
        return replicas_of(service)
    return max(1, completed + len([task for task in tasks if task["DesiredState"] == "running"]))


def describe_tasks(tasks: Sequence[ApiObject], *, with_nodes: bool = True) -> str:
    """List tasks in one line, live ones first, for the message of a wait that took too long. Nodes have their ids."""
    tasks = tasks if with_nodes else [{**task, "NodeID": ""} for task in tasks]
    ordered = sorted(tasks, key=lambda task: (task["Status"]["State"] not in LIVE_STATES, task.get("Slot", 0)))
    alike = Counter(_describe_task(task) for task in ordered)
    lines = [text if count == 1 else f"{count} times {text}" for text, count in alike.items()]
    return "; ".join(lines[:12]) or "no tasks"


def describe_nodes(nodes: Sequence[ApiObject]) -> str:
    """List nodes in one line."""
    return ", ".join(
        f"{node['Description']['Hostname']} {node['Status']['State']}/{node['Spec']['Availability']}" for node in nodes
    )


def version_of(template: ApiObject) -> tuple[object, int]:
    """What a change of the service replaces tasks for, as far as it decides whether they start."""
    return template["ContainerSpec"], int(template.get("ForceUpdate") or 0)


def describe_place(task: ApiObject) -> str:
    """Which task of its service it is, and on which node: by the node's id."""
    what = f"slot {task['Slot']}" if task.get("Slot") else "the task"
    return f"{what} on {task['NodeID']}" if task.get("NodeID") else what


def _describe_task(task: ApiObject) -> str:
    status = task["Status"]
    message = status.get("Message") or ""
    # Our orchestrator also says what a task that starts is waiting for.
    reason = status.get("Err") or (message if ": " in message else "")
    return f"{describe_place(task)} {status['State']}, wanted {task['DesiredState']}{f' ({reason})' if reason else ''}"


def _is(task: ApiObject, state: str) -> bool:
    return bool(task["Status"]["State"] == state)


def _as_specified(service: ApiObject, image: str | None) -> str | None:
    """The wanted image as the service's specification has it: an engine may append a digest to what it was given."""
    specified = str(service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])
    return specified if image is not None and satisfies(specified, image) else image


def _runs(task: ApiObject, image: str | None) -> bool:
    # Exactly: the old tasks may have the same tag, pinned to another digest.
    return image is None or task["Spec"]["ContainerSpec"]["Image"] == image
