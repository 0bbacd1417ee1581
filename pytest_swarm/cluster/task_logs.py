"""What a service's tasks say for themselves when they do not stay: their log in plain lines, and their healthcheck."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.engine_client import SERVICE_LABEL, engine_errors

if TYPE_CHECKING:
    from pytest_swarm.cluster.access import SwarmNode

_DETAILS = re.compile(r"\S*com\.docker\.swarm\.task\.id=(\w+)\S* ?")
"""What the API puts before each line: attributes with the ids of the node, the service and the task."""
_FAILED = ("failed", "rejected")
_WORDS = 300


def plain_log(text: str, service: str, tasks: Iterable[Mapping[str, Any]]) -> str:
    """Return a service's log with the name of the task before each line, as `docker service logs` names it."""
    names = {task["ID"]: f"{service}.{task['Slot']}" for task in tasks if task.get("Slot")}
    lines = []
    for line in text.splitlines(keepends=True):
        details = _DETAILS.match(line)
        lines.append(f"{names.get(details[1], service)}: {line[details.end() :]}" if details else line)
    return "".join(lines)


def lines_of_failed(text: str, tasks: Sequence[Mapping[str, Any]], count: int) -> list[str]:
    """Return the last lines of the task that failed last and said something; of all tasks if none has failed."""
    failed = sorted(
        (task for task in tasks if task["Status"]["State"] in _FAILED),
        key=lambda task: str(task["Status"]["Timestamp"]),
    )
    by_task: dict[str, list[str]] = {}
    for line in text.splitlines():
        details = _DETAILS.match(line)
        words = line[details.end() :] if details else line
        if words.strip():
            by_task.setdefault(details[1] if details else "", []).append(words.rstrip())
    for task in reversed(failed):
        if task["ID"] in by_task:
            return by_task[task["ID"]][-count:]
    return [] if failed else [line for lines in by_task.values() for line in lines][-count:]


def complaint_of_check(nodes: Iterable[SwarmNode], service_id: str, clean: Callable[[str], str] = str) -> str:
    """What the healthcheck of an unhealthy task printed, such as that its command is missing; empty without one."""
    filters = {"label": f"{SERVICE_LABEL}={service_id}"}
    said: list[tuple[str, str]] = []
    errors: tuple[type[Exception], ...] = (*engine_errors(), KeyError)  # a container may be removed meanwhile
    for node in nodes:
        if node.is_down:
            continue
        try:
            for each in node.client.api.containers(all=True, filters=filters):
                health = node.client.api.inspect_container(each["Id"])["State"].get("Health") or {}
                if health.get("Status") == "unhealthy":
                    said += [(str(run["End"]), " ".join(clean(run["Output"]).split())) for run in health["Log"]]
        except errors:
            continue
    words = [output for _, output in sorted(said) if output]
    return words[-1][-_WORDS:] if words else ""
