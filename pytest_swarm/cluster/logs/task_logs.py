"""Reads the output of a service's tasks: their logs, their healthcheck results, and kills for lack of memory."""

from __future__ import annotations

import contextlib
import math
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Literal

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.logs.log_lines import parse_lines, split_lines, without_statements
from pytest_swarm.cluster.services.conditions import FAILED_STATES, ApiObject, state_of
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL, engine_errors, using_stream
from pytest_swarm.runtime.waiting import DeadlineExceeded

# The API prefixes each line with the IDs of the node, the service and the task.
_DETAILS = re.compile(r"\S*com\.docker\.swarm\.task\.id=(\w+)\S* ?")
_MAX_OUTPUT_CHARACTERS = 300
_MAX_LOG_BYTES = 4 * 1024 * 1024
_LAST_LINES_SECONDS = 10.0
_TASK_LOG_SECONDS = 3.0
_MAX_BLANK_LINES = 100
_FRAME_HEADER = re.compile(rb"[\0-\3]\0\0\0(....)", re.DOTALL)


class LogReader:
    """Yields the log of `containers/ID`, `tasks/ID` or `services/ID` in chunks. docker-py's calls have no deadline.

    Raises `engine_errors`, and DeadlineExceeded if the log has not ended after `seconds`. With the option `follow`,
    only the response headers have that deadline, and the log is read until `close`. A log that sends nothing for
    `idle_seconds` raises an engine error.
    """

    def __init__(
        self, api: Any, path: str, options: Mapping[str, int], seconds: float, idle_seconds: float = math.inf
    ) -> None:
        url = f"{api.base_url}/v{api.api_version}/{path}/logs"
        query = {"stdout": 1, "stderr": 1, **options}
        self._path = path
        self._seconds = math.inf if options.get("follow") else seconds
        self._deadline = time.monotonic() + self._seconds
        self._reply = api.get(url, params=query, stream=True, timeout=min(seconds, idle_seconds, api.timeout))
        api._raise_for_status(self._reply)
        if options.get("follow"):
            with using_stream():
                api._disable_socket_timeout(api._get_raw_response_socket(self._reply))

    def __iter__(self) -> Iterator[bytes]:
        # The socket's timeout is not enough: it starts again with every byte.
        timer = threading.Timer(min(self._deadline - time.monotonic(), threading.TIMEOUT_MAX), self.close)
        timer.daemon = True
        timer.start()
        try:
            yield from _without_frames(self._chunks())
        except engine_errors():
            if time.monotonic() < self._deadline:
                raise
        finally:
            timer.cancel()
            self._reply.close()
        if time.monotonic() >= self._deadline:
            raise DeadlineExceeded(f"the log of {self._path} did not end within {self._seconds:g} s: check its nodes")

    def _chunks(self) -> Iterator[bytes]:
        with using_stream():
            yield from self._reply.iter_content(64 * 1024)

    def close(self) -> None:
        """End the read from another thread."""
        from docker.types import CancellableStream

        with contextlib.suppress(*engine_errors()), using_stream():  # the log may have just ended
            CancellableStream(iter(()), self._reply).close()


def read_log(api: Any, path: str, options: Mapping[str, int], seconds: float) -> str:
    """Return as much of a log as arrives in time and without an error, to quote from it."""
    data = bytearray()
    with contextlib.suppress(DeadlineExceeded, *engine_errors()):
        for chunk in LogReader(api, path, options, seconds):
            data += chunk
            if len(data) > _MAX_LOG_BYTES:
                break
    return data.decode(errors="replace")


def read_lines(api: Any, path: str, count: int, seconds: float, since: float = 0.0) -> list[LogLine]:
    """Return the last lines of each task in a log, through a manager: as many as arrive in time."""
    text = read_log(api, path, {"timestamps": 1, "tail": count, "since": int(since)}, seconds)
    return parse_lines(without_statements(split_lines(text)))


def read_task_log(api: Any, task_id: str, lines: int) -> list[LogLine]:
    return read_lines(api, f"tasks/{task_id}", lines, _TASK_LOG_SECONDS)


def last_lines(api: Any, service_id: str, count: int) -> list[str]:
    """Return the `failure_log` of a service; nothing after an error, because a failure is useful without its log."""
    text = read_log(
        api, f"services/{service_id}", {"details": 1, "tail": count + _MAX_BLANK_LINES}, _LAST_LINES_SECONDS
    )
    try:
        return failure_log(text, api.tasks(filters={"service": service_id}), count)
    except engine_errors():
        return []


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
    results: list[tuple[str, str]] = []
    for container in _containers(nodes, f"{SERVICE_LABEL}={service_id}"):
        health = container["State"].get("Health") or {}
        if health.get("Status") == "unhealthy":
            results += [(str(run["End"]), " ".join(redact(run["Output"]).split())) for run in health.get("Log") or ()]
    outputs = [output for _, output in sorted(results) if output]
    return outputs[-1][-_MAX_OUTPUT_CHARACTERS:] if outputs else ""


def lack_of_memory(nodes: Iterable[SwarmNode], kind: Literal["service", "task"], key: str) -> str:
    """Return the `memory_kill` of an ended container of the service or task with this ID, or ""."""
    containers = _containers(nodes, f"com.docker.swarm.{kind}.id={key}")
    return next(filter(None, (memory_kill(each) for each in containers if not each["State"].get("Running"))), "")


def memory_kill(container: ApiObject) -> str:
    """Describe the engine's record of a kill for lack of memory, or return "". Any SIGKILL gives exit code 137."""
    if not container["State"].get("OOMKilled"):
        return ""
    limit = container["HostConfig"].get("Memory")
    setting = f"a memory limit of {limit / 2**20:.0f} MiB" if limit else "no memory limit"
    return f"the kernel killed a process for lack of memory, in a container with {setting}"


def _containers(nodes: Iterable[SwarmNode], label: str) -> Iterator[ApiObject]:
    for node in (node for node in nodes if not node.is_down):
        with contextlib.suppress(*engine_errors()):  # a container may be removed meanwhile
            for container in node.client.api.containers(all=True, filters={"label": label}):
                yield node.client.api.inspect_container(container["Id"])


def _without_frames(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the payload of a multiplexed stream. The log of a task with a terminal has no frames."""
    data = b""
    for chunk in chunks:
        data += chunk
        parts = []
        at = 0
        while (header := _FRAME_HEADER.match(data, at)) and header.end() + int.from_bytes(header[1]) <= len(data):
            at = header.end() + int.from_bytes(header[1])
            parts.append(data[header.end() : at])
        data = data[at:]
        if not _FRAME_HEADER.match(data[:8].ljust(8, b"\0")):  # not even the start of a frame
            parts.append(data)
            data = b""
        yield b"".join(parts)
