"""What a load may be told anew while it runs: whom it asks, and how fast. It is in files, replaced as a whole."""

from __future__ import annotations

import itertools
import pathlib

Target = tuple[str, int]
"""Host and port."""
CROWD = 100
"""So many requests in flight mean that the service answers no more."""
CALM_RATE = 20.0
"""A load that adapts asks such a service no more often: it need not be shown a thousand times."""
_MOST_BEHIND_SECONDS = 0.25


class Targets:
    """The targets of one process. A file has what `parse_targets` reads, and is always replaced as a whole."""

    def __init__(self, source: list[Target] | pathlib.Path) -> None:
        self._file = source if isinstance(source, pathlib.Path) else None
        self._targets = [] if isinstance(source, pathlib.Path) else source
        self._seen: tuple[int, int] | None = None
        self._turns = itertools.count()

    def next(self) -> Target:
        """Return the next target. Raises OSError or ValueError for a file that cannot be read."""
        if self._file is not None:
            self._read(self._file)
        return self._targets[next(self._turns) % len(self._targets)]

    def _read(self, file: pathlib.Path) -> None:
        status = file.stat()
        version = (status.st_ino, status.st_mtime_ns)
        if version != self._seen:
            self._targets = parse_targets(file.read_text(encoding="ascii"))
            self._seen = version


def parse_targets(text: str) -> list[Target]:
    """Read HOST:PORT[,HOST:PORT...]."""
    targets = []
    for part in text.split(","):
        host, _, port = part.strip().rpartition(":")
        targets.append((host, int(port)))
    return targets


class Pace:
    """The time between two requests. The file has a number, requests a second, and is always replaced as a whole."""

    def __init__(self, source: float | pathlib.Path) -> None:
        self._file = source if isinstance(source, pathlib.Path) else None
        self._rate = 0.0 if isinstance(source, pathlib.Path) else source
        self._seen: tuple[int, int] | None = None

    def interval(self, in_flight: int) -> float:
        """Return for how many seconds the next request waits after the last. Raises OSError or ValueError."""
        if self._file is None:
            return 1 / self._rate
        status = self._file.stat()
        version = (status.st_ino, status.st_mtime_ns)
        if version != self._seen:
            self._rate = float(self._file.read_text(encoding="ascii"))
            self._seen = version
        return 1 / (min(self._rate, CALM_RATE) if in_flight > CROWD else self._rate)

    def given_up(self, behind: float) -> float:
        """Of the seconds that a load is behind its schedule, those that it never makes up for.

        One that adapts leaves out what a busy machine could not send: to catch up would be a burst for the service.
        """
        return behind if self._file is not None and behind > _MOST_BEHIND_SECONDS else 0.0
