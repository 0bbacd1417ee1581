"""Reads the output of a service's tasks: their logs and their healthcheck results."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.conditions import FAILED_STATES, ApiObject, state_of
from pytest_swarm.host.engine_client import SERVICE_LABEL, engine_errors

# The API prefixes each line with the IDs of the node, the service and the task.
_DETAILS = re.compile(r"\S*com\.docker\.swarm\.task\.id=(\w+)\S* ?")
_MAX_OUTPUT_CHARACTERS = 300
_MAX_LOG_BYTES = 4 * 1024 * 1024
_FRAME_HEADER = re.compile(rb"[\0-\3]\0\0\0(....)", re.DOTALL)


def read_log(api: Any, path: str, options: Mapping[str, int], seconds: float) -> str:
    """Return as much of the log of `tasks/ID` or `services/ID` as arrives in time and without an error."""
    url, query = f"{api.base_url}/v{api.api_version}/{path}/logs", {"stdout": 1, "stderr": 1, **options}
    data, deadline = bytearray(), time.monotonic() + seconds
    # docker-py has no call for a task's log, and its call for a service's log never times out.
    with contextlib.suppress(*engine_errors()), api.get(url, params=query, stream=True, timeout=seconds) as reply:
        for chunk in reply.iter_content(64 * 1024) if reply.ok else ():
            data += chunk
            if len(data) > _MAX_LOG_BYTES or time.monotonic() > deadline:
                break
    return _without_frames(bytes(data)).decode(errors="replace")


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


def _without_frames(data: bytes) -> bytes:
    """Join the frames of a multiplexed stream. The log of a task with a terminal has none."""
    parts, at = [], 0
    while header := _FRAME_HEADER.match(data, at):
        at = header.end() + int.from_bytes(header[1])
        parts.append(data[header.end() : at])
    return b"".join(parts) if parts else data
