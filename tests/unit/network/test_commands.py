"""The output and errors of system commands."""

import asyncio
import time

import pytest

from orchestrator.network.commands import CommandFailed, run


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
