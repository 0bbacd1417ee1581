"""Conditions to wait for, evaluated on the API's JSON: a ready cluster, a converged service, an empty node."""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.image_names import satisfies
from pytest_swarm.cluster.services.service_spec import differ, replaces_tasks
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.waiting import Done, NotYet

__tracebackhide__ = is_expected
ApiObject = Mapping[str, Any]

# The states in which a task may still have a container, in swarm mode's order.
LIVE_STATES = frozenset(["new", "pending", "assigned", "accepted", "preparing", "ready", "starting", "running"])
FAILED_STATES = ("failed", "rejected")

# Final update states, as the API names them. A service that was never updated has the state "".
UPDATED = frozenset(["", "completed"])
ROLLED_BACK = UPDATED | {"rollback_completed"}
AT_REST = ROLLED_BACK | {"paused", "rollback_paused"}
_IN_PROGRESS = {"updating": "completed", "rollback_started": "rollback_completed"}  # state -> its final state


class OperationFailed(ExpectedError):
    """The swarm gave up on an operation, such as an update that was paused or rolled back. Waiting cannot help."""


def nodes_ready(nodes: Sequence[ApiObject], expected: int, managers: int) -> Done[None] | NotYet:
    """Check that all expected nodes are Ready, all managers are reachable, and there is a leader."""
    ready = sum(node["Status"]["State"] == "ready" for node in nodes)
    if ready < expected:
        return NotYet(f"{ready} of {expected} nodes ready; {describe_nodes(nodes)}")
    statuses = [node.get("ManagerStatus") or {} for node in nodes]
    reachable = sum(status.get("Reachability") == "reachable" for status in statuses)
    if reachable < managers:
        return NotYet(f"{reachable} of {managers} managers reachable; {describe_nodes(nodes)}")
    if not any(status.get("Leader") for status in statuses):
        return NotYet(f"no leader; {describe_nodes(nodes)}")
    return Done(None)


def service_converged(
    service: ApiObject,
    tasks: Sequence[ApiObject],
    image: str | None = None,
    *,
    superseded: Collection[str] = (),
    down: Collection[str] = (),
    ends: Collection[str] = UPDATED,
) -> Done[None] | NotYet:
    """Check that the desired number of tasks run `image` and that all other tasks have stopped.

    A job's task counts once it has completed, and so does a task that exited successfully and will not be restarted.
    `superseded` tasks must be replaced although their image is right, as in a forced update. Tasks on the `down` nodes
    are not awaited: they stop when their node returns. Raises OperationFailed if the update has ended, or can only
    end, in a state that is not in `ends`.
    """
    state = update_state(service)
    image = _as_specified(service, image)
    completed = _completed_slots(service, tasks, image, superseded)
    desired = max(0, _desired_tasks(service, tasks, completed) - completed)
    # Docker's swarm mode pauses an update when a task exits early, even a task that is meant to exit.
    all_completed = state == "paused" and completed > 0 and desired == 0
    if _IN_PROGRESS.get(state, state) not in ends and not all_completed:
        message = (service.get("UpdateStatus") or {}).get("Message", "")
        raise OperationFailed(f"the update ended as {state}: {message}{_cause_of_end(service, tasks)}")
    if _is_job(service):
        return _job_completed(service, tasks)
    running = [task for task in tasks if is_running(task)]
    current = [task for task in running if _has_image(task, image) and task["ID"] not in superseded]
    if len(current) != desired or len(running) != desired:
        return NotYet(f"{len(current)} of {desired} tasks are up to date; {describe_tasks(tasks)}")
    if stopping := [task for task in stopping_tasks(tasks) if task.get("NodeID") not in down]:
        return NotYet(f"{counted(len(stopping), 'old task')} not yet stopped; {describe_tasks(stopping)}")
    return NotYet(f"update status is {state}") if state in _IN_PROGRESS else Done(None)


def half_updated(
    service: ApiObject, tasks: Sequence[ApiObject], image: str, half: int, superseded: Collection[str] = ()
) -> Done[None] | NotYet:
    """Check that `half` tasks run `image` and none is stopping, or that the update was paused or rolled back."""
    if update_state(service) not in (*UPDATED, "updating"):
        return Done(None)
    running = [task for task in tasks if is_running(task) and task["ID"] not in superseded]
    current = sum(_has_image(task, _as_specified(service, image)) for task in running)
    if current < half or stopping_tasks(tasks):
        return NotYet(f"{current} of {half} tasks run {image}; {describe_tasks(tasks)}")
    return Done(None)


def up_to_date(
    service: ApiObject, tasks: Sequence[ApiObject], image: str | None, superseded: Collection[str]
) -> set[str]:
    """Return the IDs of the tasks that an update to `image` does not replace. It does replace those `superseded`."""
    image = _as_specified(service, image)
    return {task["ID"] for task in tasks if _has_image(task, image) and task["ID"] not in superseded}


def node_is_empty(tasks: Sequence[ApiObject], node_id: str) -> Done[None] | NotYet:
    if left := [task for task in tasks if task.get("NodeID") == node_id and is_live(task)]:
        return NotYet(f"{counted(len(left), 'task')} still there; {describe_tasks(left, with_nodes=False)}")
    return Done(None)


def no_stale_tasks(tasks: Sequence[ApiObject], node_id: str, started: float) -> Done[None] | NotYet:
    """Check that no task from before a node's restart at `started` (Unix time) is still reported as running.

    A node that returns quickly is never marked as down, so the managers list its tasks as running until it reports.
    """
    running = [task for task in tasks if task.get("NodeID") == node_id and state_of(task) == "running"]
    if stale := [task for task in running if parse_timestamp(task["Status"]["Timestamp"]) < started]:
        described = describe_tasks(stale, with_nodes=False)
        return NotYet(f"{counted(len(stale), 'task')} from before the restart still reported as running; {described}")
    return Done(None)


def state_of(task: ApiObject) -> str:
    return str(task["Status"]["State"])


def task_addresses(task: ApiObject) -> frozenset[str]:
    attachments = task.get("NetworksAttachments") or ()
    return frozenset(
        address.partition("/")[0] for attachment in attachments for address in attachment.get("Addresses") or ()
    )


def service_addresses(service: ApiObject, tasks: Sequence[ApiObject]) -> set[str]:
    """Return the addresses at which clients reach a service: its virtual IPs, and those of its tasks."""
    virtual_ips = (service.get("Endpoint") or {}).get("VirtualIPs") or ()
    addresses = {ip["Addr"].partition("/")[0] for ip in virtual_ips if ip.get("Addr")}
    return addresses.union(*map(task_addresses, tasks))


def is_live(task: ApiObject) -> bool:
    return state_of(task) in LIVE_STATES


def is_running(task: ApiObject) -> bool:
    """Whether both the actual and the desired state of the task are `running`."""
    return bool(task["DesiredState"] == state_of(task) == "running")


def has_started(task: ApiObject) -> bool:
    """Whether the task is wanted, and its container is running, even if it is not healthy yet."""
    return task["DesiredState"] == "running" and state_of(task) in ("starting", "running")


def created_at(task: ApiObject) -> float:
    return parse_timestamp(task["CreatedAt"])


def stopping_tasks(tasks: Sequence[ApiObject]) -> list[ApiObject]:
    return [task for task in tasks if task["DesiredState"] != "running" and is_live(task)]


def slot_of(task: ApiObject) -> object:
    """Return the task's slot or, in a global service, its node."""
    return task.get("Slot") or task.get("NodeID")


def revision_of(template: ApiObject) -> tuple[object, int]:
    """Return the parts of a task template that identify its revision: changing one replaces the tasks."""
    return template["ContainerSpec"], int(template.get("ForceUpdate") or 0)


def tasks_unlike(wanted: ApiObject, current: ApiObject, tasks: Sequence[ApiObject]) -> list[str]:
    """Return the IDs of the tasks that were made from the `current` specification, if the `wanted` one differs."""
    if not replaces_tasks(wanted, current):
        return []
    return [task["ID"] for task in tasks if not differ(task["Spec"], current["TaskTemplate"])]


def nodes_down(nodes: Sequence[ApiObject]) -> frozenset[str]:
    return frozenset(node["ID"] for node in nodes if node["Status"]["State"] == "down")


def parse_timestamp(timestamp: str) -> float:
    """Convert an API timestamp, which has nanoseconds, to Unix time."""
    return datetime.datetime.fromisoformat(timestamp).timestamp()


def update_state(service: ApiObject) -> str:
    return str((service.get("UpdateStatus") or {}).get("State") or "")


def is_updating(service: ApiObject) -> bool:
    """Whether an update or a rollback is in progress."""
    return update_state(service) in _IN_PROGRESS


def was_updating_at(service: ApiObject, moment: float) -> bool:
    """Whether the service's last update, which has completed, was in progress at this Unix time."""
    status = service.get("UpdateStatus") or {}
    if not (status.get("StartedAt") and status.get("CompletedAt")):
        return False
    return parse_timestamp(status["StartedAt"]) < moment < parse_timestamp(status["CompletedAt"])


def replicas_of(service: ApiObject) -> int:
    return int(service["Spec"]["Mode"]["Replicated"]["Replicas"])


def may_exit(service: ApiObject) -> bool:
    """Whether a task that exits with code 0 has done its work and is not restarted."""
    policy = service["Spec"]["TaskTemplate"].get("RestartPolicy") or {}
    return _is_job(service) or policy.get("Condition") in ("none", "on-failure")


def has_run_once(service: ApiObject, tasks: Sequence[ApiObject]) -> bool:
    """Whether the service is one-shot: a job, or one whose tasks have done their work and stay stopped."""
    is_done = any(state_of(task) == "complete" for task in tasks) and not any(map(is_live, tasks))
    # A service that was scaled to 0 has no live task either.
    is_wanted = (service["Spec"]["Mode"].get("Replicated") or {}).get("Replicas") != 0
    return _is_job(service) or (may_exit(service) and is_done and is_wanted)


def describe_tasks(tasks: Sequence[ApiObject], *, with_nodes: bool = True) -> str:
    """List tasks in one line for a timeout message, live ones first. Nodes appear by ID."""
    tasks = tasks if with_nodes else [{**task, "NodeID": ""} for task in tasks]
    counts = Counter(map(_describe_task, sorted(tasks, key=lambda task: (not is_live(task), task.get("Slot", 0)))))
    lines = [text if count == 1 else f"{count} times {text}" for text, count in counts.items()]
    return "; ".join(lines[:12]) or "no tasks"


def with_node_names(text: str, node_ids: Mapping[str, str]) -> str:
    for name, node_id in node_ids.items():
        text = text.replace(node_id, name)
    return text


def describe_nodes(nodes: Sequence[ApiObject]) -> str:
    descriptions = []
    for node in nodes:
        # A node that has just joined has not described itself yet.
        name = (node.get("Description") or {}).get("Hostname") or node["ID"]
        descriptions.append(f"{name} {node['Status']['State']}/{node['Spec']['Availability']}")
    return ", ".join(descriptions)


def describe_slot(task: ApiObject) -> str:
    slot = f"slot {task['Slot']}" if task.get("Slot") else "the task"
    return f"{slot} on {task['NodeID']}" if task.get("NodeID") else slot


def _describe_task(task: ApiObject) -> str:
    message = task["Status"].get("Message") or ""
    # Our orchestrator also reports what a starting task is waiting for.
    reason = task["Status"].get("Err") or (message if ": " in message else "")
    return f"{describe_slot(task)} {state_of(task)}, wanted {task['DesiredState']}{f' ({reason})' if reason else ''}"


def _cause_of_end(service: ApiObject, tasks: Sequence[ApiObject]) -> str:
    """Describe the task that has ended an update, if it is listed. The update's own message has only its ID."""
    status = service.get("UpdateStatus") or {}
    ended = [task for task in tasks if state_of(task) in (*FAILED_STATES, "complete")]
    causes = [task for task in ended if task["ID"] in status.get("Message", "")]
    if not causes and status.get("StartedAt"):
        # The message of a completed rollback names no task.
        began = parse_timestamp(status["StartedAt"])
        causes = [task for task in ended if parse_timestamp(task["Status"]["Timestamp"]) >= began]
    if not causes:
        return ""
    task = causes[0]
    image = task["Spec"]["ContainerSpec"]["Image"]
    return f"; {describe_slot(task)} ended with the image {image}: {task['Status'].get('Err') or 'exit code 0'}"


def _is_job(service: ApiObject) -> bool:
    return not {"ReplicatedJob", "GlobalJob"}.isdisjoint(service["Spec"]["Mode"])


def _job_completed(service: ApiObject, tasks: Sequence[ApiObject]) -> Done[None] | NotYet:
    """Check that the job's latest iteration has reached its number of completions."""
    latest = [task for task in tasks if _iteration_of(task) == _iteration_of(service.get("JobStatus") or {})]
    completed = sum(state_of(task) == "complete" for task in latest)
    desired = (service["Spec"]["Mode"].get("ReplicatedJob") or {}).get("TotalCompletions")
    if desired is None:
        desired = max(1, completed + sum(map(is_live, latest)))
    if completed < desired:
        return NotYet(f"{completed} of {desired} tasks have completed; {describe_tasks(latest)}")
    return Done(None)


def _iteration_of(task_or_status: ApiObject) -> int:
    return int((task_or_status.get("JobIteration") or {}).get("Index") or 0)


def _completed_slots(
    service: ApiObject, tasks: Sequence[ApiObject], image: str | None, superseded: Collection[str]
) -> int:
    """Count the slots whose task exited successfully and is not restarted (see `may_exit`)."""
    if not may_exit(service):
        return 0
    revision = revision_of(service["Spec"]["TaskTemplate"])
    completed = [task for task in tasks if state_of(task) == "complete" and task["ID"] not in superseded]
    slots = {slot_of(task) for task in completed if _has_image(task, image) and revision_of(task["Spec"]) == revision}
    return len(slots - {slot_of(task) for task in tasks if is_live(task)})


def _desired_tasks(service: ApiObject, tasks: Sequence[ApiObject], completed: int) -> int:
    """Count the tasks that must run or have completed. A global service has one on each eligible node."""
    if "Replicated" in service["Spec"]["Mode"]:
        return replicas_of(service)
    return max(1, completed + len([task for task in tasks if task["DesiredState"] == "running"]))


def _as_specified(service: ApiObject, image: str | None) -> str | None:
    """Return the image as the service's specification has it: an engine may have appended a digest."""
    specified = str(service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])
    return specified if image is not None and satisfies(specified, image) else image


def _has_image(task: ApiObject, image: str | None) -> bool:
    # An exact match: the old tasks may have the same tag, pinned to another digest.
    return image is None or task["Spec"]["ContainerSpec"]["Image"] == image
