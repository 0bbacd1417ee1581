"""The logs of a service that does not start, without the ids that the API puts before each line."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import NotFound

from pytest_swarm.cluster.logs.task_logs import LogReader, failure_log, healthcheck_output, plain_log, read_log
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.log_engine import frame, log_engine


def line(task: str, words: str) -> str:
    attributes = f"com.docker.swarm.node.id=q1w2,com.docker.swarm.service.id=e3r4,com.docker.swarm.task.id={task}"
    return f"{attributes} {words}\n"


def task(identity: str, slot: int, state: str, at: str = "2026-01-01T00:00:01Z") -> dict[str, Any]:
    return {"ID": identity, "Slot": slot, "Status": {"State": state, "Timestamp": at}}


LOG = line("old", "GET / 200") + line("new", "Traceback:") + line("new", "") + line("new", "KeyError: 'DATABASE'")
TASKS = [task("old", 1, "running"), task("new", 2, "failed"), task("mute", 2, "failed", "2026-01-01T00:00:09Z")]


def test_log_lines_are_prefixed_with_task_names() -> None:
    assert plain_log(LOG + line("gone", "bye"), "shop_web", TASKS).splitlines() == [
        "shop_web.1: GET / 200",
        "shop_web.2: Traceback:",
        "shop_web.2: ",
        "shop_web.2: KeyError: 'DATABASE'",
        "shop_web: bye",
    ]
    assert plain_log("a log without attributes", "web", []) == "a log without attributes"


def test_the_log_of_the_failed_task_is_preferred() -> None:
    assert failure_log(LOG, TASKS, 5) == ["Traceback:", "KeyError: 'DATABASE'"]
    assert failure_log(LOG, TASKS, 1) == ["KeyError: 'DATABASE'"]
    assert failure_log(LOG, TASKS[:1], 2) == ["Traceback:", "KeyError: 'DATABASE'"]
    # The logs of the other tasks are irrelevant.
    assert failure_log(line("old", "GET / 200"), TASKS, 5) == []


def test_a_healthcheck_whose_command_is_missing_is_named() -> None:
    def run(end: str, output: str) -> dict[str, Any]:
        return {"End": end, "ExitCode": -1, "Output": output}

    states = {
        "a": {"Health": {"Status": "healthy", "Log": [run("3", "fine")]}},
        "b": {"Health": {"Status": "unhealthy", "Log": [run("1", "early"), run("2", 'exec: "curl":\n not found')]}},
        "c": {},
    }
    api = SimpleNamespace(
        containers=lambda all, filters: [{"Id": name} for name in states],
        inspect_container=lambda name: {"State": states[name]},
    )
    node: Any = SimpleNamespace(is_down=False, client=SimpleNamespace(api=api))
    down: Any = SimpleNamespace(is_down=True)

    assert healthcheck_output([down, node], "web") == 'exec: "curl": not found'
    states.pop("b")
    assert healthcheck_output([node], "web") == ""


def stalling(ended: threading.Event) -> Iterator[bytes]:
    yield frame(b"first\n")
    ended.wait(30)


def chattering(ended: threading.Event) -> Iterator[bytes]:
    yield frame(b"first\n")
    while not ended.wait(0.01):
        yield frame(b"more\n")


def never_ending_a_frame(ended: threading.Event) -> Iterator[bytes]:
    yield frame(b"first\n") + frame(bytes(3000))[:8]
    while not ended.wait(0.01):
        yield b"x"


@pytest.mark.integration
@pytest.mark.parametrize("chunks", [stalling, chattering, never_ending_a_frame])
def test_a_log_that_never_ends_is_cut_off_at_the_deadline(chunks: Callable[[threading.Event], Iterator[bytes]]) -> None:
    read: list[bytes] = []
    with log_engine(chunks) as api:
        began = time.monotonic()
        with pytest.raises(DeadlineExceeded, match=r"^the log of services/web did not end within 0\.5 s"):
            read.extend(LogReader(api, "services/web", {}, 0.5))

        assert 0.5 <= time.monotonic() - began < 10
    assert b"".join(read).startswith(b"first\n")


@pytest.mark.integration
def test_a_log_that_never_ends_is_quoted_as_far_as_it_arrived() -> None:
    with log_engine(stalling) as api:
        assert read_log(api, "tasks/t", {}, 0.5) == "first\n"


@pytest.mark.integration
@pytest.mark.parametrize("size", [1, 5, 11, 1000])
@pytest.mark.parametrize("pack", [frame, bytes], ids=["frames", "terminal"])
def test_chunks_may_end_anywhere(pack: Callable[[bytes], bytes], size: int) -> None:
    lines = ["größe\n", "", "a\1b\n", "x" * 300 + "\n"]
    data = b"".join(pack(each.encode()) for each in lines)

    with log_engine(lambda _: (data[at : at + size] for at in range(0, len(data), size))) as api:
        assert read_log(api, "tasks/t", {}, 30) == "".join(lines)


@pytest.mark.integration
def test_an_error_of_the_engine_is_not_taken_for_a_log() -> None:
    with log_engine(lambda _: [b'{"message": "no such task"}'], status=404) as api:
        assert read_log(api, "tasks/t", {}, 30) == ""
        with pytest.raises(NotFound, match="no such task"):
            LogReader(api, "tasks/t", {}, 30)


@pytest.mark.integration
def test_a_followed_log_outlasts_the_timeouts_and_ends_when_it_is_closed() -> None:
    def quiet(ended: threading.Event) -> Iterator[bytes]:
        ended.wait(1.0)
        yield from stalling(ended)

    with log_engine(quiet, timeout=0.7) as api:
        log = LogReader(api, "containers/c", {"follow": 1}, 0.7)
        chunks = iter(log)
        assert next(chunks) == b"first\n"
        log.close()
        with pytest.raises(OSError, match="ended prematurely"):
            next(chunks)
