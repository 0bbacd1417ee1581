"""The output of a command. A failure to write it must not abort a deploy or prevent a report."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable
from typing import TextIO

from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import discard_output
from pytest_swarm.runtime.styles import RunnerCommand, Styled, wants_colour
from swarm_loadgen.masking import printable


class Console:
    """Results go to standard output, all else to standard error. A quiet console holds notes back."""

    def __init__(self, progress: Progress, *, is_quiet: bool = False) -> None:
        self.progress = Progress(None) if is_quiet else progress
        self.is_quiet = is_quiet
        self.results: list[str] = []
        self._held: list[str] = []

    def note(self, line: str) -> None:
        """Write a line. A quiet console holds it back, and writes it only if the run fails."""
        if self.is_quiet:
            self._held.append(line)
        else:
            self.alert(line)

    def notes(self, *notes: str) -> None:
        """Write each note that is not empty."""
        for note in filter(None, notes):
            self.note(f"note: {note}")

    def alert(self, line: str | Styled) -> None:
        """Write a line at once, even if the console is quiet."""
        self._write(sys.stderr, line)

    def result(self, lines: Iterable[str | Styled]) -> None:
        """Write each line as soon as it is produced."""
        for line in lines:
            self.results.append(line if isinstance(line, str) else line.text)
            self._write(sys.stdout, line)

    def stop_being_quiet(self) -> None:
        """Write the notes that were held back."""
        held = self._held
        self._held = []
        self.is_quiet = False
        for line in held:
            self.alert(line)

    def _write(self, stream: TextIO, line: str | Styled) -> None:
        self.progress.clear()
        styled = Styled(line) if isinstance(line, str) else line
        if not isinstance(line, RunnerCommand):
            styled = styled._replace(text=printable(styled.text))
        encoding = stream.encoding or "utf-8"
        try:
            text = styled.coloured() if wants_colour(os.environ, is_terminal=stream.isatty()) else styled.text
            stream.write(text.encode(encoding, "backslashreplace").decode(encoding) + "\n")
            stream.flush()
        except OSError:
            with contextlib.suppress(OSError):
                discard_output(stream.fileno())
