"""Runs the gate's parts side by side, each with its own folders, and prints their progress."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from tests.gate.parts import IMAGES, ROOT, Part
from tests.gate.results import Result, progress_of

_NO_TESTS = 5  # an exit status of pytest
_JOBS_PER_CLUSTER = 2
_POLL_SECONDS = 0.2
_PROGRESS_SECONDS = 20.0
_CLEANUP_SECONDS = 45.0


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


class RunningPart:
    def __init__(self, part: Part, logs: Path, caches: Path) -> None:
        self.part = part
        self._log = logs / f"{part.name}.log"
        self._began = time.monotonic()
        # The name is short, because tests create Unix sockets there, whose paths are limited.
        self._temporary = tempfile.TemporaryDirectory(prefix="g", ignore_cleanup_errors=True)
        Path(self._temporary.name).chmod(0o711)  # some tests start processes of another user
        # Linux may give all containers together the CPU share of one process. Beside the checks at normal priority,
        # the clusters' updates would time out.
        priority = [] if part.needs_docker else ["nice", "-n", "5"]
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [*priority, *part.command],
                cwd=ROOT,
                env=self._environment(caches / part.name),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,  # it gets only our signal: a second one would abort its clean-up
            )

    def _environment(self, cache: Path) -> dict[str, str]:
        environment = os.environ | {
            "PYTEST_DEBUG_TEMPROOT": self._temporary.name,
            "MYPY_CACHE_DIR": str(cache / "mypy"),
            "HYPOTHESIS_STORAGE_DIRECTORY": str(cache / "hypothesis"),
        }
        if self.part.needs_docker:
            # Clusters keep their folders where the next run and `make clean` look for those of a killed run.
            return environment
        return environment | {
            "TMPDIR": self._temporary.name,
            "XDG_CACHE_HOME": str(cache),
            # Compose runs hundreds of times, for milliseconds. Go's collector and threads would add a fifth to that.
            "GOGC": "off",
            "GOMAXPROCS": "1",
        }

    def output(self) -> str:
        return self._log.read_text("utf-8", errors="replace")

    def send(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def finish(self, reason: str = "") -> Result:
        """Wait for the process, and remove its temporary folder. `reason` says why the runner has stopped it."""
        status = self.process.wait()
        self._temporary.cleanup()
        if status == _NO_TESTS and sys.platform != "linux":  # all its files were skipped
            status = 0
        failure = reason or (f"exit status {status}" if status else "")
        return Result(self.part.name, failure, self.output(), time.monotonic() - self._began)


class Runner:
    """`jobs` limits the parts that run at once. A part on clusters counts twice, but never waits for a job."""

    def __init__(self, parts: Sequence[Part], logs: Path, caches: Path, jobs: int) -> None:
        self._waiting = list(parts)
        self._running: list[RunningPart] = []
        self._results: list[Result] = []
        self._logs = logs
        self._caches = caches
        self._jobs = jobs

    def run(self, timeout: float) -> list[Result]:
        """Return a result for every part, also after Ctrl-C or the timeout."""
        self._logs.mkdir(parents=True, exist_ok=True)
        reason = "interrupted"
        try:
            with contextlib.suppress(KeyboardInterrupt):
                self._follow(timeout)
                reason = f"not finished after {timeout:g} s"
        finally:
            self._stop(reason)
        return self._results + [Result(part.name, "not started") for part in self._waiting]

    def _follow(self, timeout: float) -> None:
        began = reported = time.monotonic()
        self._start_next()
        while self._running and time.monotonic() - began < timeout:
            time.sleep(_POLL_SECONDS)
            for running in list(self._running):
                if running.process.poll() is not None:
                    self._finish(running)
            self._start_next()
            if self._running and time.monotonic() - reported >= _PROGRESS_SECONDS:
                reported = time.monotonic()
                states = [f"{running.part.name} {progress_of(running.output())}".strip() for running in self._running]
                say(f"  after {reported - began:.0f} s: {', '.join(states)}; {len(self._waiting)} waiting")

    def _start_next(self) -> None:
        for part in list(self._waiting):
            if self._may_start(part):
                self._running.append(RunningPart(part, self._logs, self._caches))
                self._waiting.remove(part)

    def _may_start(self, part: Part) -> bool:
        passed = {result.name for result in self._results if not result.failure}
        if part.after and part.after not in passed:
            return False
        if part.needs_docker:
            return True
        # A starved cluster runs its loads and its polls for longer, which costs more than it saves.
        broken = {result.name for result in self._results if result.failure}
        unfinished = [running.part for running in self._running] + [
            own for own in self._waiting if own.after not in broken
        ]
        clusters = sum(own.after == IMAGES.name for own in unfinished)
        checks = sum(not running.part.needs_docker for running in self._running)
        return checks < max(self._jobs - _JOBS_PER_CLUSTER * clusters, 1)

    def _finish(self, running: RunningPart, reason: str = "") -> None:
        result = running.finish(reason)
        self._running.remove(running)
        self._results.append(result)
        if result.failure:
            say(result.output.rstrip())
        say(str(result))

    def _stop(self, reason: str) -> None:
        for running in self._running:
            running.send(signal.SIGINT)
        deadline = time.monotonic() + _CLEANUP_SECONDS
        for running in list(self._running):
            try:
                running.process.wait(max(deadline - time.monotonic(), 0))
            except subprocess.TimeoutExpired:
                running.send(signal.SIGKILL)
            self._finish(running, reason)
