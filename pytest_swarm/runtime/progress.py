"""Reports the progress of slow steps, with a spinner on a terminal, and times them for `--durations`."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import os
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, TextIO

from pytest_swarm.runtime.waiting import pending_waits

if TYPE_CHECKING:
    from rich.live import Live
    from rich.spinner import Spinner

_SILENT_SECONDS = 9.0
_MAX_WAIT_CHARACTERS = 240


@dataclasses.dataclass(frozen=True)
class TimedStep:
    name: str
    seconds: float
    started: float = 0.0
    """Seconds since the session or the command began."""
    test: str = ""

    def __str__(self) -> str:
        """Format the step as a line of pytest's `--durations`."""
        return f"{self.seconds:.2f}s {self.name}"


class Durations:
    """Times steps. Some run concurrently, so their durations do not add up to the total."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._began = clock()
        self.test = ""
        """The node id of the running test."""
        self._lock = threading.Lock()
        self._steps: list[TimedStep | None] = []
        self.running: dict[int, str] = {}
        """The names of the unfinished steps."""

    @property
    def steps(self) -> tuple[TimedStep, ...]:
        """The finished steps, in the order in which they started."""
        return tuple(step for step in self._steps if step is not None)

    @contextlib.contextmanager
    def of(self, name: str) -> Iterator[None]:
        """Record the duration of the block, even if it raises."""
        with self._lock:
            index = len(self._steps)
            self._steps.append(None)
            self.running[index] = name
        started = self._clock()
        try:
            yield
        finally:
            del self.running[index]
            self._steps[index] = TimedStep(name, self._clock() - started, started - self._began, self.test)


class Progress:
    """Writes progress messages to `stream`, or nowhere if it is None."""

    def __init__(self, stream: TextIO | None) -> None:
        self.durations = Durations()
        self._stream = stream
        self._status: Live | None = None
        self._spinner: Spinner | None = None
        self._explains_waits = False

    @classmethod
    def on_standard_error(cls) -> Progress:
        """Write to the current standard error, bypassing any capture that pytest starts later."""
        try:
            return cls(os.fdopen(os.dup(2), "w", buffering=1, encoding="utf-8"))
        except OSError:
            return cls(None)

    def __call__(self, message: str) -> None:
        """Announce a step."""
        if self._stream is not None and not self._stream.isatty():
            # A closed terminal or a full disk must not abort the step.
            with contextlib.suppress(OSError):
                self._stream.write(f"swarm: {message}\n")
        self.update(message)

    @contextlib.contextmanager
    def explaining_waits(self, seconds: float = _SILENT_SECONDS) -> Iterator[None]:
        """Say once what each long wait is for: its condition or, without one, its step."""

        def watch() -> None:
            since: dict[object, float] = {}
            while not has_ended.wait(seconds / 10):
                waits = {key: f"waiting for {text}" for key, text in pending_waits().items()}
                steps = list(self.durations.running.copy().items())[-1:]
                for key, text in (waits or {index: f"still running: {name}" for index, name in steps}).items():
                    if time.monotonic() - since.setdefault(key, time.monotonic()) >= seconds:
                        since[key] = math.inf
                        self.note(textwrap.shorten(text, _MAX_WAIT_CHARACTERS, placeholder=" ..."))

        if self._explains_waits:
            yield
            return
        self._explains_waits = True
        has_ended = threading.Event()
        (thread := threading.Thread(target=watch, name="waits", daemon=True)).start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()
            self._explains_waits = False

    def note(self, message: str) -> None:
        """Print a line that stays. Start no spinner, because a command may be writing to the terminal."""
        if status := self._status:
            status.console.print(f"swarm: {message}", markup=False, highlight=False)
        elif self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.write(f"swarm: {message}\n")

    def update(self, message: str) -> None:
        """Replace the spinner's text. Does nothing unless the stream is a terminal."""
        if self._stream is None or not self._stream.isatty():
            return
        from rich.console import Console
        from rich.live import Live
        from rich.spinner import Spinner
        from rich.text import Text

        self._spinner = self._spinner or Spinner("dots", style="status.spinner")
        self._spinner.update(text=Text(message))
        if self._status is None:
            # Do not overwrite the test name that pytest has printed on this line.
            self._stream.write("\n")
            # A redirection would later restore the streams of a capture that pytest has closed meanwhile.
            self._status = Live(
                self._spinner,
                console=Console(file=self._stream),
                transient=True,
                redirect_stdout=False,
                redirect_stderr=False,
            )
            self._status.start()

    def clear(self) -> None:
        """Remove the spinner."""
        if self._status is not None:
            with contextlib.suppress(OSError):
                self._status.stop()
            self._status = None

    def close(self) -> None:
        self.clear()
        if self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.close()
            self._stream = None
