"""Runs the programs that a benchmark needs, each with a deadline, and reports their failures."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

LONGEST_SECONDS = 900


class ProgramError(Exception):
    """A program failed. The message ends with its last output."""


def run(*command: str | Path, folder: Path | None = None) -> str:
    """Run a program and return its standard output, followed by its standard error."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=LONGEST_SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ProgramError(str(error)) from None
    if done.returncode != 0:
        raise ProgramError(f"{' '.join(words[:3])} failed: {(done.stdout + done.stderr)[-2000:]}")
    return done.stdout + done.stderr


def say(text: str) -> None:
    print(text, flush=True)  # noqa: T201


def exit_status_of(measure: Callable[[], bool]) -> int:
    """Run a benchmark that returns whether all its results are right."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that its containers are removed
    try:
        return 0 if measure() else 1
    except ProgramError as error:
        say(str(error))
        return 2
    except KeyboardInterrupt:
        return 130
