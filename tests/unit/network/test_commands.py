"""The output and errors of system commands."""

import asyncio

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
