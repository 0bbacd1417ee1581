"""The targets and the rate, which may change during a run. The plugin replaces their files atomically."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from swarm_loadgen.share import WHOLE, Share

Target = tuple[str, int]
BACKOFF_IN_FLIGHT = 100
"""More in-flight requests than this mean that the service no longer responds."""
_BACKOFF_RATE = 20.0
"""The adaptive rate for such a service: more requests would show nothing new."""
_MAX_CATCH_UP_SECONDS = 0.25
_Value = TypeVar("_Value")


class Targets:
    """The targets in a file, HOST:PORT[,HOST:PORT...]. Reading them may raise OSError or ValueError."""

    def __init__(self, file: Path, share: Share = WHOLE) -> None:
        self.current = _reloading(file, lambda text: [parse_target(target) for target in text.split(",")])
        self._turns = share.turns()

    def next(self) -> Target:
        return self.next_of(self.current())

    def next_of(self, targets: Sequence[Target]) -> Target:
        return targets[next(self._turns) % len(targets)]


def parse_target(text: str) -> Target:
    host, _, port = text.strip().rpartition(":")
    return host, int(port)


class Pace:
    """The time between requests, from a fixed rate or from a file with an adaptive rate."""

    def __init__(self, source: float | Path) -> None:
        self._is_adaptive = isinstance(source, Path)
        self._rate = _reloading(source, float) if isinstance(source, Path) else lambda: source

    def interval(self, in_flight: int) -> float:
        """Return the seconds until the next request is due. Raises OSError or ValueError."""
        rate = self._rate()
        return 1 / (min(rate, _BACKOFF_RATE) if self._is_adaptive and in_flight > BACKOFF_IN_FLIGHT else rate)

    def skipped(self, behind: float) -> float:
        """Return the seconds of schedule to skip. An adaptive load that is far `behind` skips them to avoid a burst."""
        return behind if self._is_adaptive and behind > _MAX_CATCH_UP_SECONDS else 0.0


def _reloading(file: Path, parse: Callable[[str], _Value]) -> Callable[[], _Value]:
    """Return a function for the file's current value, which reads the file only if it has changed."""

    @functools.lru_cache(maxsize=1)
    def read(inode: int, modified: int) -> _Value:
        return parse(file.read_text(encoding="ascii"))

    def current() -> _Value:
        status = file.stat()
        return read(status.st_ino, status.st_mtime_ns)

    return current
