"""Reads the output of a service's tasks: their logs and their healthcheck results."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence

from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.conditions import FAILED_STATES, ApiObject, state_of
from pytest_swarm.host.engine_client import SERVICE_LABEL, engine_errors

# The API prefixes each line with the IDs of the node, the service and the task.
_DETAILS = re.compile(r"\S*com\.docker\.swarm\.task\.id=(\w+)\S* ?")
_MAX_OUTPUT_CHARACTERS = 300


def plain_log(text: str, service: str, tasks: Iterable[ApiObject]) -> str:
    """Prefix each line of a service's log with its task's name, as `docker service logs` does."""
    names = {task["ID"]: f"{service}.{task['Slot']}" for task in tasks if task.get("Slot")}
    lines = []
    for line in text.splitlines(keepends=True):
        details = _DETAILS.match(line)
        lines.append(f"{names.get(details[1], service)}: {line[details.end() :]}" if details else line)
    return "".join(lines)


def failure_log(text: str, tasks: Sequence[ApiObject], count: int) -> list[str]:
    """Return the last lines of the latest failed task that logged anything, or of all tasks if none has failed."""
    failed = [task for task in tasks if state_of(task) in FAILED_STATES]
    failed.sort(key=lambda task: str(task["Status"]["Timestamp"]))
    by_task: dict[str, list[str]] = {}
    for line in text.splitlines():
        details = _DETAILS.match(line)
        if message := (line[details.end() :] if details else line).rstrip():
            by_task.setdefault(details[1] if details else "", []).append(message)
    for task in reversed(failed):
        if task["ID"] in by_task:
            return by_task[task["ID"]][-count:]
    return [] if failed else [line for lines in by_task.values() for line in lines][-count:]


def healthcheck_output(nodes: Iterable[SwarmNode], service_id: str, redact: Callable[[str], str] = str) -> str:
    """Return the latest healthcheck output of an unhealthy task, such as a missing command, or ""."""
    filters = {"label": f"{SERVICE_LABEL}={service_id}"}
    results: list[tuple[str, str]] = []
    errors: tuple[type[Exception], ...] = (*engine_errors(), KeyError)  # a container may be removed meanwhile
    for node in nodes:
        if node.is_down:
            continue
        try:
            for container in node.client.api.containers(all=True, filters=filters):
                health = node.client.api.inspect_container(container["Id"])["State"].get("Health") or {}
                if health.get("Status") == "unhealthy":
                    results += [(str(run["End"]), " ".join(redact(run["Output"]).split())) for run in health["Log"]]
        except errors:
            continue
    outputs = [output for _, output in sorted(results) if output]
    return outputs[-1][-_MAX_OUTPUT_CHARACTERS:] if outputs else ""
