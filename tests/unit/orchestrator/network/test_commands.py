"""The output and errors of system commands."""

import asyncio
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from orchestrator.network import commands
from orchestrator.network.commands import CommandFailed, run

pytestmark = pytest.mark.integration


def test_command_receives_stdin_and_returns_stdout() -> None:
    assert asyncio.run(run("cat", stdin="rules\n")) == "rules\n"


def test_failure_message_is_the_first_line_of_stderr() -> None:
    with pytest.raises(CommandFailed, match=r"sh -c .*: no such table$") as failure:
        asyncio.run(run("sh", "-c", "echo no such table >&2; echo more >&2; exit 3"))
    assert failure.value.status == 3


def test_failure_without_output_reports_the_exit_status() -> None:
    with pytest.raises(CommandFailed, match="false: exit status 1"):
        asyncio.run(run("false"))


def test_missing_command_is_named_in_the_error() -> None:
    with pytest.raises(FileNotFoundError, match="no-such-command"):
        asyncio.run(run("no-such-command"))


def test_command_is_killed_after_its_timeout() -> None:
    started = time.monotonic()
    with pytest.raises(TimeoutError):
        asyncio.run(run("sleep", "30", timeout=0.05))
    assert time.monotonic() - started < 20


def test_command_is_killed_when_its_caller_is_cancelled() -> None:
    started = time.monotonic()
    with pytest.raises(TimeoutError):
        # `asyncio.run` returns only after the thread that waits for the command.
        asyncio.run(asyncio.wait_for(run("sleep", "30", timeout=30), 0.05))
    assert time.monotonic() - started < 20


def test_command_is_reaped_when_its_caller_is_cancelled_while_all_threads_are_busy(monkeypatch) -> None:
    processes = []
    start = commands._start

    def start_and_record(command):
        processes.append(start(command))
        return processes[-1]

    async def cancel_a_queued_command() -> None:
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(max_workers=1))
        released = threading.Event()
        busy = loop.run_in_executor(None, released.wait, 20)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(run("sleep", "30", timeout=30), 0.05)
        released.set()
        await busy

    monkeypatch.setattr(commands, "_start", start_and_record)
    asyncio.run(cancel_a_queued_command())

    (process,) = processes
    assert process.returncode == -signal.SIGKILL
    assert process.stdout.closed
