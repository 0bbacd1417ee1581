"""The probe against real processes on the loopback interface, started as on a node but without `nsenter`."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from pytest_swarm import ShutdownNotTested
from pytest_swarm.checks.shutdown import task_stop
from pytest_swarm.checks.shutdown.confirmation import FIRST_ATTEMPT, StopVariation
from pytest_swarm.checks.shutdown.diagnosis import ShutdownCause, diagnose
from pytest_swarm.checks.shutdown.observation import ObservedStop
from pytest_swarm.checks.shutdown.task_stop import RunningTask, stop
from pytest_swarm.checks.shutdown.traffic import traffic_of_keywords

pytestmark = pytest.mark.integration

SERVER = str(Path(__file__).with_name("stopping_server.py"))
EVENT_LOOP = str(Path(__file__).with_name("event_loop_server.py"))
Stop = Callable[..., ObservedStop]


def run_here(command: list[str], environment: dict[str, str]) -> tuple[int, bytes]:
    arguments = command[command.index("python3") + 1 :]
    ended = subprocess.run([sys.executable, *arguments], env=environment, capture_output=True, timeout=120, check=False)
    return ended.returncode, ended.stderr + ended.stdout


@pytest.fixture
def stopped(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stop]:
    """Start a server that stops in the given way, and stop it."""
    monkeypatch.setattr(task_stop, "SUSPENSION_SECONDS", 0.5)
    with contextlib.ExitStack() as cleanup:

        def start_and_stop(
            way: str,
            latency: float = 0.1,
            grace: float = 30.0,
            shell: str = "",
            attempt: StopVariation = FIRST_ATTEMPT,
            response: str = "plain",
            certificate: str = "",
            **request: object,
        ) -> ObservedStop:
            command = [sys.executable, "-S", EVENT_LOOP if way == "event-loop" else SERVER]
            command += [way, str(latency), response, certificate]
            if shell:
                command = ["sh", "-c", shell, "sh", *command]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True)
            cleanup.enter_context(process)
            cleanup.callback(kill_group, process.pid)
            port = int(process.stdout.readline())
            node = SimpleNamespace(name="n1", container=SimpleNamespace(exec_run=run_here), client=mock.MagicMock())
            container = {"Id": "c", "Config": {}, "HostConfig": {"NetworkMode": "host"}, "State": {"Pid": process.pid}}
            task = RunningTask(node, container, grace, 0.0)
            return stop(task, traffic_of_keywords({"port": port, **request}, {}, "shop"), attempt)

        yield start_and_stop


def kill_group(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


def test_a_graceful_server_completes_its_requests(stopped: Stop) -> None:
    seen = stopped("graceful")

    assert (seen.abandoned, seen.was_killed, seen.signal, seen.status) == (0, False, "SIGTERM", 200)
    assert seen.completed > 0
    assert seen.latency >= 0.1


def test_a_server_may_reject_requests_that_arrive_after_the_signal(stopped: Stop) -> None:
    stops = (stopped("rejects") for _ in range(5))

    assert any(seen.rejected and not seen.abandoned for seen in stops)


def test_idle_clients_see_whether_a_stopping_server_rejects_requests(stopped: Stop) -> None:
    seen = stopped("rejects", 0.02, attempt=StopVariation(asks_for_rejection=True))

    assert [run.is_rejected for run in seen.runs if run.client == "idle client"] == [True, True]


def test_closing_a_keep_alive_connection_as_a_request_arrives_is_not_abandoning_it(stopped: Stop) -> None:
    """Go's server does this. A busy machine may pause the server between the two steps, hence the confirmation."""
    stops = (stopped("closes-idle") for _ in range(5))

    assert any(seen.failures and not seen.abandoned for seen in stops)


@pytest.mark.parametrize(
    ("way", "latency", "grace", "cause"),
    [
        ("at-once", 0.0, 30.0, ShutdownCause.EXITS_AT_ONCE),
        ("at-once", 0.4, 30.0, ShutdownCause.EXITS_AT_ONCE),
        ("errors", 0.1, 30.0, ShutdownCause.ERRORS),
        pytest.param("traps", 0.05, 2.0, ShutdownCause.ERRORS, marks=pytest.mark.weekly),
        ("ignores", 0.05, 1.0, ShutdownCause.SIGNAL_IGNORED),
        ("keep-alive", 0.05, 2.0, ShutdownCause.KEEP_ALIVE),
        pytest.param("keeps-busy", 0.0, 30.0, ShutdownCause.KEEP_ALIVE, marks=pytest.mark.weekly),
        ("graceful", 1.5, 0.9, ShutdownCause.GRACE_TOO_SHORT),
        pytest.param("own-timeout", 3.0, 30.0, ShutdownCause.OWN_TIMEOUT, marks=pytest.mark.weekly),
    ],
)
def test_each_fault_is_found_and_named(
    stopped: Stop, way: str, latency: float, grace: float, cause: ShutdownCause
) -> None:
    seen = stopped(way, latency, grace)

    assert seen.abandoned > 0
    assert diagnose(seen, None, grace).cause is cause


def test_the_server_below_a_shell_can_be_signalled_itself(stopped: Stop) -> None:
    seen = stopped("graceful", shell='"$@"; true', attempt=StopVariation(server_signal="SIGTERM"))

    assert (seen.launcher.program, seen.launcher.listens) == ("sh", False)
    assert seen.server.handles_signal
    assert (seen.abandoned, seen.was_killed) == (0, False)
    assert seen.completed > 0


@pytest.mark.parametrize(("path", "status"), [("/500", 503), ("/absent", 404)])
def test_a_task_that_does_not_serve_the_request_is_not_stopped(stopped: Stop, path: str, status: int) -> None:
    with pytest.raises(ShutdownNotTested, match=f"responds to the request with status {status}"):
        stopped("graceful", 0.0, path=path)


def test_a_rate_limit_is_no_pass(stopped: Stop) -> None:
    with pytest.raises(ShutdownNotTested, match="status 429"):
        stopped("limits")


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_requests_to_an_instant_route_are_suspended_until_the_release(
    stopped: Stop, certificate: Path, scheme: str
) -> None:
    seen = stopped("graceful", 0.0, certificate=str(certificate) if scheme == "https" else "", scheme=scheme)

    assert [(suspension.kind, suspension.status) for suspension in seen.finished_suspensions] == [
        ("response", 200),
        ("head", 200),
    ]
    assert seen.waited_seconds >= 0.5 > seen.accepting_seconds


def test_a_slow_route_needs_no_suspensions(stopped: Stop) -> None:
    seen = stopped("graceful", 0.6)

    assert (seen.suspensions, seen.abandoned, seen.has_evidence) == ((), 0, True)


def test_the_longest_request_finds_a_short_timeout_on_an_instant_route(stopped: Stop) -> None:
    seen = stopped("own-timeout", 0.0, longest_request="20s")

    assert diagnose(seen, None, 30.0).cause is ShutdownCause.OWN_TIMEOUT
    assert 2.0 <= seen.waited_seconds < 10.0


def test_a_server_with_one_worker_finishes_its_suspension(stopped: Stop) -> None:
    seen = stopped("one-worker", 0.0)

    assert ([suspension.kind for suspension in seen.finished_suspensions], seen.abandoned) == (["head"], 0)


def test_an_event_loop_is_not_kept_from_its_signal_by_a_suspended_response(stopped: Stop) -> None:
    seen = stopped("event-loop")

    assert ([suspension.kind for suspension in seen.lost_suspensions], seen.has_evidence) == (["head"], False)


def test_a_connection_that_the_server_leaves_hanging_is_found_without_a_race(stopped: Stop) -> None:
    seen = stopped("hangs", 0.0, grace=2.0)

    assert "late client" in {failure.client for failure in seen.dropped}
    assert diagnose(seen, None, 2.0).cause is ShutdownCause.HANGS


@pytest.mark.parametrize(
    ("way", "latency", "cuts"), [("pauses", 0.03, True), ("fails-health", 0.0, True), ("pauses-and-waits", 0.03, False)]
)
def test_a_pause_is_no_fault_and_what_follows_it_is_seen(stopped: Stop, way: str, latency: float, cuts: bool) -> None:
    """Only a health route has to be instant. On such a route, the busy clients saturate the cores until the exit."""
    seen = stopped(way, latency)

    assert (seen.abandoned, seen.has_evidence, seen.has_paused) == (0, True, True)
    assert seen.suspensions_past_pause
    assert (seen.hidden_cut_seconds >= 2.0) == cuts


@pytest.mark.parametrize("response", ["early-hints", "slow-head", "close-delimited"])
def test_a_response_that_is_cut_after_its_start_is_abandoned(stopped: Stop, response: str) -> None:
    seen = stopped("at-once", 0.4, response=response)

    assert (seen.status, seen.abandoned > 0, seen.has_evidence) == (200, True, False)


@pytest.mark.parametrize("trap", [pytest.param("", marks=pytest.mark.weekly), "trap true TERM; "])
def test_a_suspension_past_a_pause_does_not_hide_that_one_worker_serves_until_sigkill(stopped: Stop, trap: str) -> None:
    """Only PID 1 survives a signal without a handler, so the first shell ignores it."""
    seen = stopped("one-worker", 0.0, grace=3.0, shell=f"trap '' TERM; {trap}\"$@\"; true")

    assert seen.was_killed
    assert seen.is_near_exit(seen.last_new)
