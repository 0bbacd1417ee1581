"""Runs a task to completion in a temporary service, such as a migration.

The service that it is copied from stays as it is. Updating that one instead would let the swarm retry a failed
migration forever, and restoring it would run the old migration again.
"""

from __future__ import annotations

import contextlib
import dataclasses
import re
import secrets
import time
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.log_errors import SEARCHED_LINES, excerpt
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_log
from pytest_swarm.cluster.logs.task_logs import lack_of_memory, last_lines
from pytest_swarm.cluster.services.conditions import (
    FAILED_STATES,
    ApiObject,
    describe_tasks,
    service_converged,
    state_of,
)
from pytest_swarm.cluster.services.convergence import PlacementWatch
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service_spec import Spec, with_container
from pytest_swarm.cluster.services.submission import api_errors, submit
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.ownership import SERVICE_LABEL
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

_OWNER = "migration"
_START_SECONDS = 300.0  # includes pulling the image
_REQUEST_SECONDS = 30.0
_POLL_SECONDS = 0.2
_LOG_LINES = 12
_MAX_NAME_PREFIX = 48  # a service's name has at most 63 characters
_SERVER_SECONDS = 5.0
_WAITING_STATES = ("new", "pending", "assigned", "accepted", "preparing")


class NotRemoved(ExpectedError):
    """A temporary service is left on the swarm. The message includes the command that removes it."""


@dataclasses.dataclass(frozen=True)
class TaskExit:
    """Why a task failed, and an excerpt of its log, with secrets masked. Both are empty if it succeeded."""

    failure: str = ""
    log: tuple[str, ...] = ()
    was_rejected: bool = False
    """Whether all tasks were rejected, so that none has started."""
    is_server: bool = False
    """Whether the entrypoint has started the server instead of the command."""
    lack_of_memory: str = ""

    def explain(self, subject: str) -> str:
        reason = "; ".join(filter(None, [f"{subject}: {self.failure}", self.lack_of_memory]))
        return "\n    ".join([f"{reason}\nIts log ends:", *self.log]) if self.log else reason


def with_command(spec: Spec, command: Sequence[str], node_id: str, *, replaces_entrypoint: bool = False) -> Spec:
    """Return the specification of one task that runs `command` in place of the service's, as `docker run` would.

    A service with mounts has its data on its own nodes, so the task is then placed on the node `node_id`.
    """
    fields = {"Command": list(command), "Args": []} if replaces_entrypoint else {"Args": list(command)}
    template = with_container(spec, **fields)["TaskTemplate"]
    if node_id and template["ContainerSpec"].get("Mounts"):
        template["Placement"] = {"Constraints": [f"node.id=={node_id}"]}
    return {**spec, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 1}}}


def temporary_spec(spec: Mapping[str, Any], suffix: str) -> Spec:
    """Return a copy that runs once. It has no ports, aliases or labels through which requests could reach it."""
    template = with_container(spec, Labels={}, Healthcheck={"Test": ["NONE"]})["TaskTemplate"]
    networks = [{"Target": network["Target"]} for network in template.get("Networks") or spec.get("Networks") or ()]
    return {
        "Name": f"{spec['Name'][:_MAX_NAME_PREFIX]}-once-{suffix}",
        "Labels": {SERVICE_LABEL: _OWNER},
        "TaskTemplate": {**template, "Networks": networks, "RestartPolicy": {"Condition": "none"}},
        "Mode": spec["Mode"],
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def is_temporary(spec: Mapping[str, Any]) -> bool:
    """Whether this is the copy of a migration, which a killed process may have left."""
    return (spec.get("Labels") or {}).get(SERVICE_LABEL) == _OWNER


def run_once(swarm: Swarm, spec: Spec, timeout: float, *, stops_server: bool = False) -> TaskExit:
    """Run a copy of the service until its tasks exit, for at most `timeout` seconds, and remove it.

    An engine sometimes rejects a task for reasons of its own. Nothing has run then, so one more attempt is safe.
    With `stops_server`, a task also ends if its entrypoint starts a server instead of the command.
    """
    ended = _attempt(swarm, spec, timeout, stops_server)
    return _attempt(swarm, spec, timeout, stops_server) if ended.was_rejected else ended


def _attempt(swarm: Swarm, spec: Spec, timeout: float, stops_server: bool) -> TaskExit:
    temporary = temporary_spec(spec, secrets.token_hex(3))
    redact = OutputFilter(spec, swarm.confidential)
    name = temporary["Name"]
    try:
        try:
            service_id = _create(swarm, temporary)
        except api_errors(DeadlineExceeded) as error:
            return TaskExit(redact(f"the swarm did not accept it: {one_line(error)}"))
        subject = f"the copy of {spec['Name']}"
        ended = _wait_for_exit(swarm, service_id, subject, timeout, stops_server and swarm.network is not None)
        keep_log(swarm, LoggedService(service_id, spec, "migration"))
        if not ended.failure:
            return ended
        lines = excerpt(last_lines(swarm.api, service_id, SEARCHED_LINES), _LOG_LINES, redact)
        failure = redact.mask_known(ended.failure)
        memory = lack_of_memory(swarm.nodes, "service", service_id)
        return TaskExit(failure, tuple(lines), _was_rejected(swarm, service_id), ended.is_server, memory)
    finally:
        # By name: an interrupted request may have created the service.
        remove_service(swarm, name)


def remove_service(swarm: Swarm, name: str) -> None:
    """Remove a temporary service if it exists, also during Ctrl-C. Raises NotRemoved."""
    from docker.errors import NotFound

    try:
        with defer_interrupts(), contextlib.suppress(NotFound):
            submit(lambda: swarm.api.remove_service(name), what=f"removal of {name}", timeout=_REQUEST_SECONDS)
    except api_errors(DeadlineExceeded) as error:
        raise NotRemoved(f"{name} could not be removed ({one_line(error)}): run docker service rm {name}") from None


def exit_of(service: ApiObject, tasks: Sequence[ApiObject]) -> Done[str] | NotYet:
    """Return the error of the first failed task, or "" once all tasks have completed."""
    if failed := [task for task in tasks if state_of(task) in FAILED_STATES]:
        return Done(str(failed[0]["Status"].get("Err") or "no error reported"))
    is_complete = all(state_of(task) == "complete" for task in tasks)
    if tasks and is_complete and isinstance(service_converged(service, tasks), Done):
        return Done("")
    return NotYet(describe_tasks(tasks, with_nodes=False))


def _create(swarm: Swarm, spec: Spec) -> str:
    from docker.errors import APIError, NotFound

    try:
        return swarm.create_service(spec)
    except APIError:
        # If a reply is lost, the retry conflicts with the service that the first request created: its name is random.
        with contextlib.suppress(NotFound):
            found = submit(lambda: swarm.api.inspect_service(spec["Name"]), what="a lookup", timeout=_REQUEST_SECONDS)
            return str(found["ID"])
        raise


def _wait_for_exit(swarm: Swarm, service_id: str, subject: str, timeout: float, stops_server: bool) -> TaskExit:
    next_look = time.monotonic() + _SERVER_SECONDS
    placement = PlacementWatch(swarm, "it cannot be scheduled")

    def poll(*, until_started: bool) -> Done[TaskExit] | NotYet:
        nonlocal next_look
        try:
            tasks = swarm.api.tasks(filters={"service": service_id})
            placement.check(tasks)
            if until_started and any(state_of(task) not in _WAITING_STATES for task in tasks):
                return Done(TaskExit())
            if stops_server and time.monotonic() > next_look:
                next_look = time.monotonic() + _SERVER_SECONDS
                if any(_runs_server(swarm, task) for task in tasks if state_of(task) == "running"):
                    failure = 'the entrypoint ignores the command, and starts the server: end it with `exec "$@"`'
                    return Done(TaskExit(failure, is_server=True))
            outcome = exit_of(swarm.api.inspect_service(service_id), tasks)
            return Done(TaskExit(outcome.value)) if isinstance(outcome, Done) else outcome
        except api_errors() as error:
            return NotYet(one_line(error))

    try:
        to_start = min(timeout, _START_SECONDS)
        wait_until(
            lambda: poll(until_started=True), what=f"{subject} to start", timeout=to_start, interval=_POLL_SECONDS
        )
        return wait_until(
            lambda: poll(until_started=False), what=f"{subject} to exit", timeout=timeout, interval=_POLL_SECONDS
        )
    except DeadlineExceeded as error:
        return TaskExit(str(error))


def _runs_server(swarm: Swarm, task: ApiObject) -> bool:
    """Whether the task listens, and no process but its entrypoint has the command: a migration may listen too."""
    container = task["Spec"]["ContainerSpec"]
    if not container.get("Args") or not listening_ports(socket_tables(swarm, task)):
        return False
    api = swarm.node_of(task).client.api
    container_id = task["Status"]["ContainerStatus"]["ContainerID"]
    entrypoint = api.inspect_container(container_id)["Config"].get("Entrypoint")
    commands = [row[-1] for row in api.top(container_id)["Processes"] or ()]
    return bool(entrypoint) and is_command_ignored(entrypoint, container["Args"], commands)


def is_command_ignored(entrypoint: Sequence[str], command: Sequence[str], processes: Sequence[str]) -> bool:
    """`processes` has the command lines of a task."""
    # The entrypoint has the command as its arguments, and may pass those on to the server.
    others = [line for line in processes if " ".join([entrypoint[-1], command[0]]) not in line]
    last_word = re.split(r"[\s/]", " ".join(command).strip())[-1]
    return not any(last_word in re.split(r"[\s/]", line) for line in others)


def _was_rejected(swarm: Swarm, service_id: str) -> bool:
    try:
        return {state_of(task) for task in swarm.api.tasks(filters={"service": service_id})} == {"rejected"}
    except api_errors():
        return False
