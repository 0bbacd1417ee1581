"""Run a function in a forked process, which isolates its side effects and inherits the test's imports."""

from __future__ import annotations

import multiprocessing
import os
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable
from typing import IO


def run_forked(work: Callable[[], int], *, timeout: float = 120.0) -> subprocess.CompletedProcess[str]:
    """Run `work` in a forked process; return its exit status and output. An exception gives status 1."""
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        child = multiprocessing.get_context("fork").Process(target=_run_child, args=(work, output, errors))
        child.start()
        try:
            child.join(timeout)
        finally:
            child.kill()  # no effect if it has exited
            child.join()
        for file in (output, errors):
            file.seek(0)
        return subprocess.CompletedProcess((), child.exitcode or 0, output.read(), errors.read())


def _run_child(work: Callable[[], int], output: IO[str], errors: IO[str]) -> None:
    os.dup2(output.fileno(), 1)
    os.dup2(errors.fileno(), 2)
    sys.stdout, sys.stderr = (os.fdopen(number, "w", buffering=1) for number in (1, 2))
    warnings.resetwarnings()  # the test's warnings-as-errors filters apply only to the parent
    status = work()
    sys.stdout.flush()
    # Skip interpreter shutdown: Locust, if imported, interferes with it in a forked process.
    os._exit(status)
