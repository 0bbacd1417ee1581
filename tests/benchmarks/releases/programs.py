"""Runs the programs that the benchmark needs, each with a deadline."""

from __future__ import annotations

import subprocess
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
