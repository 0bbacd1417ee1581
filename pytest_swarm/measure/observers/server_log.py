"""Collects the service's own record of its requests by streaming its containers' logs on every node.

Logs are streamed because a task's log is deleted with the task. They are read from the nodes, not with
`docker service logs`, so that a manager failure does not lose them.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import json
import logging
import threading
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.entry import FINISHED, RECEIVED, ServerEvent
from pytest_swarm.cluster.logs.log_lines import LogTail, split_lines, without_timestamp
from pytest_swarm.cluster.logs.task_logs import LogReader
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL, TASK_LABEL, TRANSFER_TIMEOUT_SECONDS, engine_errors
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

logger = logging.getLogger(__name__)

_POLL_SECONDS = 0.5
_TAIL_SECONDS = 5.0  # how long a log may lag behind the end of the load
_CLOSE_SECONDS = 2.0
_RUNNING = frozenset(["running", "paused", "restarting"])
_ENDED = frozenset(["exited", "dead"])


def parse_line(line: str, task: str, node: str) -> ServerEvent | None:
    """Parse one log line; None unless it is an event of a request with an id."""
    with contextlib.suppress(ValueError, TypeError, KeyError):
        fields = json.loads(line)
        if fields["event"] in (RECEIVED, FINISHED) and fields["id"]:
            return ServerEvent(
                event=_shared(fields["event"]),
                request_id=_shared(str(fields["id"])),
                time=float(fields["time"]),
                task=task or str(fields.get("task", "")),
                node=node,
                version=_shared(version) if isinstance(version := fields.get("version"), str) else version,
            )
    return None


@functools.lru_cache(maxsize=4096)
def _shared(text: str) -> str:
    """Return an equal string from a recent event, because a long run has millions of events."""
    return text


def first_served(events: Iterable[ServerEvent]) -> dict[str, float]:
    """Return the time of each task's first request by task id, which is the last part of the task's name."""
    times: dict[str, float] = {}
    for event in events:
        task = event.task.rpartition(".")[2]
        times[task] = min(event.time, times.get(task, event.time))
    return times


@dataclasses.dataclass(frozen=True)
class _TaskContainer:
    node: Node
    id: str
    state: str
    task: str

    @property
    def log_name(self) -> str:
        return f"the log of task {self.task} on {self.node.name}"

    def open_log(self, **options: int) -> LogReader:
        path = f"containers/{self.id}"
        return LogReader(self.node.client.api, path, {"timestamps": 1, **options}, TRANSFER_TIMEOUT_SECONDS)


class _LogStream(NamedTuple):
    container: _TaskContainer
    log: LogReader
    thread: threading.Thread


class LogCollector:
    """Streams the logs of a service's containers on all nodes, between `start` and `finish`.

    A stream may break at any time. So a running container is streamed again from the start, and an exited one is read
    once more in full. Duplicate events are merged.
    """

    def __init__(self, nodes: Sequence[Node], service_id: str) -> None:
        self._nodes = nodes
        self._service_id = service_id
        self._events: dict[ServerEvent, None] = {}
        self._tails: dict[str, LogTail] = {}
        self._streams: dict[str, _LogStream] = {}
        self._has_streamed = False
        self._complete: set[str] = set()
        self._problems: dict[str, str] = {}
        self._watchers: list[threading.Thread] = []
        self._lock = threading.Lock()
        self._stopped = threading.Event()

    @property
    def problems(self) -> tuple[str, ...]:
        """A message for each log or node whose last read failed."""
        with self._lock:
            return tuple(f"{source}: {error}" for source, error in self._problems.items())

    def output(self) -> dict[str, list[LogLine]]:
        """Return the last lines that each task logged besides its events, by task id."""
        with self._lock:
            return {task.rpartition(".")[2]: tail.lines() for task, tail in self._tails.items()}

    def raw_output(self) -> dict[str, list[str]]:
        """As `output`, with the engine's timestamps unparsed."""
        with self._lock:
            return {task.rpartition(".")[2]: tail.raw_lines() for task, tail in self._tails.items()}

    def start(self) -> None:
        """Stream the existing containers, then poll for new ones in the background."""
        for node in self._nodes:
            self._poll(node)
        for node in self._nodes:
            watcher = threading.Thread(target=self._watch, args=(node,), name=f"service-log-{node.name}", daemon=True)
            self._watchers.append(watcher)
            watcher.start()

    def finish(self, awaited: Collection[str] | None = ()) -> list[ServerEvent]:
        """Stop streaming, read the remaining logs once more, and return the events in the order they were read.

        Waits up to 5 s for the `awaited` requests to be logged as finished. With None, discards all events at once.
        """
        self._stopped.set()
        if awaited is None:
            self._close_streams()
            return []
        for watcher in self._watchers:
            watcher.join(timeout=_TAIL_SECONDS)
        deadline = time.monotonic() + _TAIL_SECONDS
        readable: set[str] = set()

        def caught_up() -> Done[None] | NotYet:
            nonlocal readable
            readable = self._read_remaining()
            with self._lock:
                finished = {event.request_id for event in self._events if event.event == FINISHED}
            # A service that has logged no request keeps no request log.
            return Done(None) if not finished or finished.issuperset(awaited) else NotYet("requests are missing")

        with contextlib.suppress(DeadlineExceeded):
            wait_until(caught_up, what="the service's log", timeout=_TAIL_SECONDS, interval=_POLL_SECONDS)
        # For a container that can no longer be read, the stream is the only source: let it run to its end.
        for stream in self._open_streams():
            if stream.container.id not in readable:
                stream.thread.join(timeout=max(0.0, deadline - time.monotonic()))
                if stream.thread.is_alive():
                    self._record_error(stream.container.log_name, TimeoutError("the stream did not end"))
        for stream in self._close_streams():
            stream.thread.join(timeout=_CLOSE_SECONDS)
        with self._lock:
            return list(self._events)

    def _watch(self, node: Node) -> None:
        while not self._stopped.wait(_POLL_SECONDS):
            self._poll(node)

    def _poll(self, node: Node) -> None:
        for container in self._containers(node):
            with self._lock:
                if container.id in self._streams or container.id in self._complete:
                    continue
            if container.state in _RUNNING:
                self._start_stream(container)
            elif container.state in _ENDED:
                self._read_log(container)

    def _read_remaining(self) -> set[str]:
        """Read the current log of every container, and return the ids of those that could be read."""
        containers = [container for node in self._nodes for container in self._containers(node)]
        for container in containers:
            self._read_log(container)
        with self._lock:
            return {container.id for container in containers if container.log_name not in self._problems}

    def _containers(self, node: Node) -> list[_TaskContainer]:
        if node.is_down:  # the request would hang, and the node's earlier output was already streamed
            return []
        listed: list[Mapping[str, Any]] = []
        with self._recording_errors(f"the containers of {node.name}"):
            listed = node.client.api.containers(all=True, filters={"label": f"{SERVICE_LABEL}={self._service_id}"})
        return [
            _TaskContainer(
                node, description["Id"], description["State"], str(description["Labels"].get(TASK_LABEL, ""))
            )
            for description in listed
        ]

    def _start_stream(self, container: _TaskContainer) -> None:
        with self._recording_errors(container.log_name, may_be_gone=self._has_streamed):
            log = container.open_log(follow=1)
            name = f"service-log-{container.task}"
            thread = threading.Thread(target=self._read_stream, args=(container, log), name=name, daemon=True)
            with self._lock:
                self._has_streamed = True
                self._streams[container.id] = _LogStream(container, log, thread)
                thread.start()

    def _read_stream(self, container: _TaskContainer, log: LogReader) -> None:
        with contextlib.suppress(*engine_errors()):  # the next read reports an error that persists
            self._read(container, log)
        with self._lock:
            del self._streams[container.id]

    def _read_log(self, container: _TaskContainer) -> None:
        with self._lock:
            if container.id in self._complete:
                return
        with self._recording_errors(container.log_name, may_be_gone=self._has_streamed):
            self._read(container, container.open_log())
            if container.state in _ENDED:
                with self._lock:
                    self._complete.add(container.id)

    def _open_streams(self) -> list[_LogStream]:
        with self._lock:
            return list(self._streams.values())

    def _close_streams(self) -> list[_LogStream]:
        streams = self._open_streams()
        for stream in streams:
            stream.log.close()
        return streams

    @contextlib.contextmanager
    def _recording_errors(self, source: str, *, may_be_gone: bool = False) -> Iterator[None]:
        """Record an engine error as the source's problem; a successful read clears the problem.

        A container `may_be_gone` once any log has been streamed. Either its own was, or it has lived for less than a
        poll, and the other logs show whether its requests are missing.
        """
        from docker.errors import APIError, NotFound

        errors: tuple[type[Exception], ...] = (DeadlineExceeded, *engine_errors())
        try:
            yield
        except errors as error:
            is_being_removed = isinstance(error, APIError) and error.status_code == HTTPStatus.CONFLICT
            if not (may_be_gone and (is_being_removed or isinstance(error, NotFound))):
                self._record_error(source, error)
        else:
            with self._lock:
                self._problems.pop(source, None)

    def _record_error(self, source: str, error: Exception) -> None:
        text = f"{type(error).__name__}: {error}"
        with self._lock:
            is_known = self._problems.get(source) == text
            self._problems[source] = text
        if not is_known:
            logger.warning("the service's log could not be read", extra={"what": source, "error": text})

    def _read(self, container: _TaskContainer, log: LogReader) -> None:
        rest = b""
        tail = LogTail()
        for chunk in log:
            lines, _, rest = (rest + chunk).rpartition(b"\n")
            self._add(lines, container, tail)
        self._add(rest, container, tail)

    def _add(self, output: bytes, container: _TaskContainer, tail: LogTail) -> None:
        """Record the events, and add the other lines to `tail`, which belongs to one read of the log from its start."""
        events = []
        others = []
        for line in split_lines(output.decode(errors="replace")):
            text = without_timestamp(line)
            if '"event"' in text and (event := parse_line(text, container.task, container.node.name)):
                events.append(event)
            elif text:
                others.append(line)
        with self._lock:
            self._events.update(dict.fromkeys(events))
            tail.extend(others)
            if tail.count >= self._tails.get(container.task, tail).count:
                self._tails[container.task] = tail
