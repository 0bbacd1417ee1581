"""Runs a command, and turns its errors into a message and an exit status."""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import sigterm_as_interrupt
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    import docker

Command: TypeAlias = Callable[[argparse.Namespace, Progress], int]
"""Runs with the parsed arguments and returns the exit status."""

# Exit statuses.
USAGE = 2  # as argparse
INTERRUPTED = 130


class CommandError(ExpectedError):
    """The command cannot be carried out. The message is one line."""


class UsageError(CommandError):
    """The command line is invalid in a way that argparse cannot detect. Nothing has been changed."""


def with_engine(run: Callable[[docker.DockerClient, argparse.Namespace, Progress], int]) -> Command:
    """Make a command that passes the Docker Engine to `run`, or raises DockerUnavailable."""

    def command(options: argparse.Namespace, progress: Progress) -> int:
        with contextlib.closing(connect_host()) as host:
            return run(host, options, progress)

    return command


def run_command(run: Callable[[], int], progress: Progress, prefix: str = "", *, dialect: Dialect = KEYWORDS) -> int:
    """Run a command and return its exit status. An expected error becomes one line on stderr, plus its notes."""

    def report(error: BaseException, message: str) -> None:
        progress.clear()
        sys.stderr.writelines(f"{printable(line)}\n" for line in (message, *getattr(error, "__notes__", ())))

    try:
        with sigterm_as_interrupt():
            return run()
    except KeyboardInterrupt as error:
        report(error, "interrupted")
        return INTERRUPTED
    except Exception as error:
        if not (message := format_error(error, dialect=dialect)):
            raise
        report(error, f"{prefix}{message}")
        return USAGE if isinstance(error, UsageError) else 1
    finally:
        progress.close()
