"""Runs local programs with a timeout and without standard input, and stops those that run in the background."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence

_EXIT_SECONDS = 5.0


def run_program(
    command: Sequence[str], seconds: float, environment: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[bytes]:
    """Run a command and capture its output. Raises subprocess.TimeoutExpired."""
    return subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, timeout=seconds, check=False, env=environment
    )


def terminate_all(processes: Sequence[subprocess.Popen[bytes]]) -> None:
    """Terminate the processes and wait for them. One that does not exit in time is killed."""
    for process in processes:
        process.terminate()
    for process in processes:
        try:
            process.wait(_EXIT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
