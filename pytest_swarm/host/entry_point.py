"""What a command is, and what several of them take."""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias

from pytest_swarm.host.engine_client import connect_host
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import sigterm_as_interrupt

if TYPE_CHECKING:
    import docker

Command: TypeAlias = Callable[[argparse.Namespace, Progress], int]
"""Does what its arguments say and returns the exit status."""


USAGE, INTERRUPTED = 2, 130
"""Exit statuses. The first is that of argparse for words that are wrong."""


class CommandError(ExpectedError):
    """What was asked for cannot be done; the message is one line."""


class UsageError(CommandError):
    """The words of the command are wrong, which argparse could not see. Nothing has been done."""


def with_engine(run: Callable[[docker.DockerClient, argparse.Namespace, Progress], int]) -> Command:
    """A command that needs an engine on this machine, and gets it first. It raises DockerUnavailable without one."""

    def command(options: argparse.Namespace, progress: Progress) -> int:
        with contextlib.closing(connect_host()) as host:
            return run(host, options, progress)

    return command


def run_command(run: Callable[[], int], progress: Progress, prefix: str = "") -> int:
    """Run a command; returns the exit status. Why it could not be done is one line on standard error.

    The notes of an error follow it.
    """
    try:
        with sigterm_as_interrupt():
            return run()
    except KeyboardInterrupt as error:
        return _told(error, "interrupted", INTERRUPTED, progress)
    except Exception as error:
        from pytest_swarm.host.error_format import format_error

        sentence = format_error(error)
        if not sentence:
            raise
        status = USAGE if isinstance(error, UsageError) else 1
        return _told(error, f"{prefix}{sentence}", status, progress)
    finally:
        progress.close()


def _told(error: BaseException, sentence: str, status: int, progress: Progress) -> int:
    progress.clear()
    sys.stderr.writelines(f"{line}\n" for line in (sentence, *getattr(error, "__notes__", ())))
    return status
