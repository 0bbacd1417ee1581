"""Reports progress, as one live line in a terminal or one line for each step in a log, and times the steps."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, TextIO

from pytest_swarm.runtime.messages import Detail

if TYPE_CHECKING:
    from rich.live import Live
    from rich.spinner import Spinner

_LONG_SECONDS = 9.0
_STALLED_SECONDS = 60.0
"""A wait of this length is no longer a detail."""
_MAX_WAIT_CHARACTERS = 240
_SPINNER_COLUMNS = 2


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
        test = self.test
        started = self._clock()
        try:
            yield
        finally:
            del self.running[index]
            self._steps[index] = TimedStep(name, self._clock() - started, started - self._began, test)


class Progress:
    """Writes progress messages to `stream`, or nowhere if it is None."""

    def __init__(self, stream: TextIO | None) -> None:
        self.durations = Durations()
        self.is_brief = False
        """Whether a log omits the details, and what the running test has already printed."""
        self.is_mid_line = False
        """Whether pytest may have begun a line, such as with a test's name."""
        self.stacks: set[str] = set()
        """The services of these stacks are named as in their Compose files, without the stack's prefix."""
        self.history: list[str] = []
        """Every message with its time, for the report."""
        self._stream = stream
        self._began = time.monotonic()
        self._lock = threading.RLock()
        self._printed: set[tuple[str, str]] = set()
        self._step = ""
        self._live: Live | None = None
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
        """Announce a step, or a `Detail`."""
        self._record(message)
        if self._is_terminal:
            self.update(message)
        else:
            self._print(message)

    def detail(self, message: str) -> None:
        self(Detail(message))

    def note(self, message: str) -> None:
        """Print a line that stays. Start no spinner, because a command may be writing to the terminal."""
        self._record(message)
        self._print(message)

    def log(self, message: str) -> None:
        """Print what a terminal already has in its live line."""
        if not self._is_terminal:
            self._print(message)

    def update(self, message: str) -> None:
        """Replace the live line. Does nothing unless the stream is a terminal."""
        self._step = message
        self._show(message)

    def update_figures(self, figures: str) -> None:
        """Show a load's figures in the live line, beside the current step."""
        self._show(f"{self._step} ({figures})" if self._step else figures)

    @contextlib.contextmanager
    def explaining_waits(self, seconds: float = _LONG_SECONDS, stalled: float = _STALLED_SECONDS) -> Iterator[None]:
        """Say once what each long wait is for: its condition or, without one, its step."""
        if self._explains_waits:
            yield
            return
        self._explains_waits = True
        has_ended = threading.Event()
        thread = threading.Thread(target=self._watch, args=(has_ended, seconds, stalled), name="waits", daemon=True)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()
            self._explains_waits = False

    def clear(self) -> None:
        """Remove the live line."""
        with self._lock:
            self._step = ""
            if self._live is not None:
                with contextlib.suppress(OSError):
                    self._live.stop()
                self._live = None

    def close(self) -> None:
        self.clear()
        if self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.close()
            self._stream = None

    @property
    def _is_terminal(self) -> bool:
        return self._stream is not None and self._stream.isatty()

    def _watch(self, has_ended: threading.Event, seconds: float, stalled: float) -> None:
        since: dict[object, float] = {}
        explained: set[tuple[object, bool]] = set()
        while not has_ended.wait(seconds / 10):
            now = time.monotonic()
            waits = self._waits()
            since = {key: since.get(key, now) for key in waits}
            for key, text in waits.items():
                is_stalled = self.is_brief and now - since[key] >= stalled
                if now - since[key] >= seconds and (key, is_stalled) not in explained:
                    explained.add((key, is_stalled))
                    line = textwrap.shorten(text, _MAX_WAIT_CHARACTERS, placeholder=" ...")
                    self.note(line if is_stalled else Detail(line))

    def _waits(self) -> dict[object, str]:
        from pytest_swarm.runtime.waiting import pending_waits  # a pytest run without the plugin does not need it

        # After a semicolon, a wait lists its tasks, which only the error of its timeout needs.
        waits = {key: f"waiting for {text.partition('; ')[0]}" for key, text in pending_waits().items()}
        steps = list(self.durations.running.copy().items())[-1:]
        return waits or {index: f"still running: {name}" for index, name in steps}

    def _named(self, message: str) -> str:
        for stack in tuple(self.stacks):
            message = re.sub(rf"(?<!\S){re.escape(stack)}_(?=[\w-]+[,:]?(\s|$))", "", message)
        return message

    def _record(self, message: str) -> None:
        self.history.append(f"{time.monotonic() - self._began:7.1f} s  {self._named(message)}")

    def _print(self, message: str) -> None:
        from swarm_loadgen.masking import printable  # a pytest run without the plugin does not need it

        key = (self.durations.test, message)
        if self.is_brief and (isinstance(message, Detail) or key in self._printed):
            return
        self._printed.add(key)
        line = printable(f"swarm: {self._named(message)}")
        # A closed terminal or a full disk must not abort the step.
        with self._lock, contextlib.suppress(OSError):
            if self._live is not None:
                self._live.console.print(line, markup=False, highlight=False)
            elif self._stream is not None:
                self._begin_line(self._stream)
                self._stream.write(f"{line}\n")

    def _begin_line(self, stream: TextIO) -> None:
        if self.is_mid_line:
            self.is_mid_line = False
            stream.write("\n")

    def _show(self, message: str) -> None:
        if self._stream is None or not self._is_terminal:
            return
        from rich.console import Console
        from rich.live import Live
        from rich.spinner import Spinner
        from rich.text import Text

        with self._lock:
            self._spinner = self._spinner or Spinner("dots", style="status.spinner")
            if self._live is None:
                self._begin_line(self._stream)
                # A redirection would later restore the streams of a capture that pytest has closed meanwhile.
                self._live = Live(
                    self._spinner,
                    console=Console(file=self._stream),
                    transient=True,
                    redirect_stdout=False,
                    redirect_stderr=False,
                )
            text = Text(self._named(message))
            text.truncate(self._live.console.width - _SPINNER_COLUMNS, overflow="ellipsis")
            self._spinner.update(text=text)
            self._live.start()
