"""Says what a slow step is doing, on a terminal by a spinner, and notes how long each took, for `--durations`."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from rich.status import Status


@dataclasses.dataclass(frozen=True)
class Step:
    """Something that took a while, in seconds."""

    name: str
    seconds: float

    def __str__(self) -> str:
        """As a line of pytest's `--durations`."""
        return f"{self.seconds:.2f}s {self.name}"


class Durations:
    """The steps so far, in the order in which they began. Some go on side by side, so their sum says nothing."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._steps: dict[int, Step] = {}
        self._begun = 0

    @property
    def steps(self) -> tuple[Step, ...]:
        """Those that have ended."""
        with self._lock:
            return tuple(step for _, step in sorted(self._steps.items()))

    @contextlib.contextmanager
    def of(self, name: str) -> Iterator[None]:
        """Note how long the block takes, however it ends."""
        with self._lock:
            self._begun += 1
            number = self._begun
        began = self._clock()
        try:
            yield
        finally:
            step = Step(name, self._clock() - began)
            with self._lock:
                self._steps[number] = step


class Progress:
    """Writes to `stream`; None keeps it silent. `durations` has what each step took."""

    def __init__(self, stream: TextIO | None) -> None:
        self.durations = Durations()
        self._stream = stream
        self._status: Status | None = None

    @classmethod
    def on_standard_error(cls) -> Progress:
        """Write to what standard error is now, past any capture that pytest starts later."""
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

    def update(self, message: str) -> None:
        """Show where a step has got to; only on a terminal, where it overwrites what was there."""
        if self._stream is None or not self._stream.isatty():
            return
        if self._status is None:
            from rich.console import Console

            # pytest has written the test's name on this line: do not wipe it out.
            self._stream.write("\n")
            self._status = Console(file=self._stream).status(message)
            self._status.start()
        self._status.update(message)

    def clear(self) -> None:
        """Take the spinner away."""
        if self._status is not None:
            with contextlib.suppress(OSError):
                self._status.stop()
            self._status = None

    def close(self) -> None:
        """Take the spinner away for good."""
        self.clear()
        if self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.close()
            self._stream = None
