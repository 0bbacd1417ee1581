"""The service's log is read to its last line, on engines that disconnect, forget containers or stall."""

from __future__ import annotations

import json
import queue
import threading
import time
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError, NotFound

import pytest_swarm.measure.observers.server_log
from pytest_swarm.analysis.ledger import ServerEvent
from pytest_swarm.measure.observers.server_log import LogCollector, parse_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until


def line(number: int, event: str = "finished") -> bytes:
    return json.dumps({"event": event, "id": f"run-{number}", "time": float(number)}).encode() + b"\n"


class Stream:
    """A log that is followed."""

    def __init__(self, written: bytes) -> None:
        self._chunks: queue.Queue[bytes | None] = queue.Queue()
        if written:
            self._chunks.put(written)

    def __iter__(self) -> Iterator[bytes]:
        while (chunk := self._chunks.get(timeout=10.0)) is not None:
            yield chunk

    def send(self, chunk: bytes) -> None:
        self._chunks.put(chunk)

    def close(self) -> None:
        self._chunks.put(None)


class Container:
    """A container of the service: its log, and the streams that follow it."""

    def __init__(self, name: str, state: str = "running") -> None:
        self.name = name
        self.state = state
        self.log = b""
        self.streams: list[Stream] = []

    def write(self, chunk: bytes) -> None:
        self.log += chunk
        for stream in self.streams:
            stream.send(chunk)

    def break_streams(self) -> None:
        for stream in self.streams:
            stream.close()
        self.streams.clear()


class Engine:
    """One node's engine. `refusals` holds the errors that the next requests for a log get."""

    def __init__(self, *containers: Container) -> None:
        self._containers = {each.name: each for each in containers}
        self.refusals: list[Exception] = []
        self.is_down = False

    def run(self, container: Container) -> None:
        self._containers[container.name] = container

    def remove(self, container: Container) -> None:
        del self._containers[container.name]

    def containers(self, *, all: bool, filters: dict[str, str]) -> list[dict[str, Any]]:
        if self.is_down:
            raise APIError("the engine is down")
        labels = {"com.docker.swarm.task.name": "web"}
        return [{"Id": each.name, "State": each.state, "Labels": labels} for each in list(self._containers.values())]

    def open_log(self, path: str, options: dict[str, int], seconds: float) -> Stream | list[bytes]:
        name = path.removeprefix("containers/")
        if self.refusals:
            raise self.refusals.pop()
        if name not in self._containers:
            raise NotFound(name)
        container = self._containers[name]
        if not options.get("follow"):
            return [container.log]
        followed = Stream(container.log)
        container.streams.append(followed)
        if container.state == "exited":
            followed.close()
        return followed


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pytest_swarm.measure.observers.server_log, "_POLL_SECONDS", 0.01)
    monkeypatch.setattr(pytest_swarm.measure.observers.server_log, "_TAIL_SECONDS", 0.5)
    monkeypatch.setattr(pytest_swarm.measure.observers.server_log, "LogReader", Engine.open_log)


def collector_of(*engines: Engine) -> LogCollector:
    nodes: Any = [
        SimpleNamespace(name=f"n{n}", client=SimpleNamespace(api=engine), is_down=False)
        for n, engine in enumerate(engines, start=1)
    ]
    return LogCollector(nodes, "service")


def numbers(events: list[ServerEvent]) -> list[int]:
    return sorted(int(event.request_id.removeprefix("run-")) for event in events)


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(lambda: Done(None) if condition() else NotYet("not yet"), what=what, timeout=5.0, interval=0.005)


def test_containers_are_followed_before_the_load_begins() -> None:
    container = Container("a")
    collector = collector_of(Engine(container))
    collector.start()
    followed = len(container.streams)
    collector.finish()

    assert followed == 1


def test_an_abandoned_log_does_not_delay_the_exit() -> None:
    """As after Ctrl-C: the log is not read again, and an unresponsive engine is not awaited."""
    container = Container("a")
    engine = Engine(container)
    collector = collector_of(engine)
    collector.start()
    container.write(line(1))
    called = threading.Event()
    release = threading.Event()

    def hang(**_: object) -> list[dict[str, Any]]:
        called.set()
        release.wait(10.0)
        return []

    engine.containers = hang  # type: ignore[method-assign]
    assert called.wait(5.0)
    began = time.monotonic()
    try:
        assert collector.finish(None) == []
        assert time.monotonic() - began < 5.0
    finally:
        release.set()


def test_a_node_that_is_down_is_not_polled() -> None:
    engine = Engine(Container("a"))
    engine.is_down = True
    collector = collector_of(engine)
    collector._nodes[0].is_down = True
    collector.start()
    collector.finish()

    assert collector.problems == ()


def test_a_container_that_appears_is_read_from_its_beginning_and_after_its_removal() -> None:
    engine = Engine()
    collector = collector_of(engine)
    collector.start()
    container = Container("a")
    container.log = line(1)
    engine.run(container)
    until(lambda: container.streams, "following")
    engine.remove(container)

    # The last lines still come after the container has left the list.
    def write_the_end() -> None:
        container.write(line(2))
        container.break_streams()

    end = threading.Timer(0.1, write_the_end)
    end.start()
    events = collector.finish()
    end.join()

    assert numbers(events) == [1, 2]
    assert collector.problems == ()


def test_a_streamed_container_that_is_being_removed_is_no_problem() -> None:
    container = Container("a")
    container.log = line(1)
    engine = Engine(container)
    collector = collector_of(engine)
    collector.start()
    until(lambda: collector._events, "the first line")
    response = SimpleNamespace(status_code=409, url="", reason="Conflict")
    engine.refusals = [APIError("marked for removal", response)] * 1000

    assert numbers(collector.finish()) == [1]
    assert collector.problems == ()


def test_a_log_that_could_not_be_followed_at_once_is_followed_later() -> None:
    container = Container("a")
    engine = Engine(container)
    engine.refusals = [APIError("too early")]
    collector = collector_of(engine)
    collector.start()
    until(lambda: container.streams, "following at the second attempt")
    container.write(line(1))
    engine.remove(container)
    container.break_streams()

    assert numbers(collector.finish()) == [1]
    assert collector.problems == ()


def test_a_broken_stream_is_resumed() -> None:
    container = Container("a")
    engine = Engine(container)
    collector = collector_of(engine)
    collector.start()
    container.write(line(1))
    container.break_streams()
    container.log += line(2)
    until(lambda: container.streams, "following again")
    container.write(line(3))
    engine.remove(container)
    container.break_streams()

    assert numbers(collector.finish()) == [1, 2, 3]


def test_the_log_of_a_task_that_ended_is_read_as_a_whole() -> None:
    container = Container("a")
    engine = Engine(container)
    collector = collector_of(engine)
    collector.start()
    # The stream breaks in the very moment in which the container ends.
    container.state = "exited"
    container.break_streams()
    container.log = line(1)
    events: list[ServerEvent] = []
    until(lambda: "a" in collector._complete, "reading the whole log")
    engine.remove(container)
    events = collector.finish()

    assert numbers(events) == [1]


def test_lines_in_transit_are_awaited() -> None:
    container = Container("a")
    container.log = line(1)
    collector = collector_of(Engine(container))
    collector.start()
    late = threading.Timer(0.1, lambda: container.write(line(2)))
    late.start()
    events = collector.finish(awaited=["run-1", "run-2"])
    late.join()

    assert numbers(events) == [1, 2]


def test_an_unreadable_log_is_reported() -> None:
    down = Engine()
    refusing = Engine(Container("b", state="exited"))
    down.is_down = True
    refusing.refusals = [APIError("no logs today")] * 1000
    collector = collector_of(down, refusing)
    collector.start()
    collector.finish()

    assert collector.problems == (
        "the containers of n1: APIError: the engine is down",
        "the log of task web on n2: APIError: no logs today",
    )


def test_a_container_that_was_gone_before_its_log_was_read_is_reported() -> None:
    engine = Engine(Container("a", state="exited"))
    engine.refusals = [NotFound("no such container")] * 1000
    collector = collector_of(engine)
    collector.start()
    collector.finish()

    assert collector.problems == ("the log of task web on n1: NotFound: no such container",)


@pytest.mark.parametrize("state", ["running", "exited"])
def test_a_task_that_a_scaling_removes_at_once_does_not_make_the_log_unreadable(state: str) -> None:
    first, second = Engine(Container("a")), Engine(Container("b", state=state))
    second.refusals = [NotFound("no such container")] * 1000
    collector = collector_of(first, second)
    collector.start()
    collector.finish()

    assert collector.problems == ()


def test_a_log_that_was_cut_off_is_reported() -> None:
    engine = Engine(Container("a", state="exited"))
    engine.refusals = [DeadlineExceeded("it did not end")] * 1000
    collector = collector_of(engine)
    collector.start()
    collector.finish()

    assert collector.problems == ("the log of task web on n1: DeadlineExceeded: it did not end",)


def test_a_log_line_becomes_an_event() -> None:
    line = '{"event": "received", "id": "run-1", "version": "2", "task": "host", "time": 12.5, "path": "/"}'
    event = parse_line(line, "web.1.abc", "n3")

    assert event is not None
    assert (event.event, event.request_id, event.time, event.task, event.node) == (
        "received",
        "run-1",
        12.5,
        "web.1.abc",
        "n3",
    )


@pytest.mark.parametrize(
    "line", ["", "listening", "7", '{"event": "started"}', '{"event": "received", "id": "", "time": 1}']
)
def test_other_log_lines_are_skipped(line: str) -> None:
    assert parse_line(line, "web.1.abc", "n3") is None
