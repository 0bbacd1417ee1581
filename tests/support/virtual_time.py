"""Virtual time for asyncio tests: when all tasks wait, the clock jumps to the next timer.

A test therefore takes no real time and is deterministic on a busy machine. The code under test must not wait for
threads or other processes, because the clock does not wait for them.
"""

import asyncio
import selectors
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar
from unittest.mock import patch

from orchestrator import clock

Result = TypeVar("Result")


class _Selector(selectors.DefaultSelector):
    """A selector that advances the clock by the timeout instead of blocking."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if not ready:
            if timeout is None:
                raise RuntimeError("all tasks wait for each other, and none has a time limit")
            self.now += timeout
        return ready


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._clock = _Selector()
        super().__init__(self._clock)

    def time(self) -> float:
        return self._clock.now


def run(scenario: Coroutine[Any, Any, Result]) -> Result:
    """Like `asyncio.run`, with the orchestrator's clock following the event loop's virtual time."""
    with asyncio.Runner(loop_factory=_Loop) as runner, _patched_clock(runner.get_loop()):
        return runner.run(scenario)


@contextmanager
def _patched_clock(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    start = clock.now()
    with patch.object(clock, "now", lambda: start + loop.time()), patch.object(clock, "monotonic", loop.time):
        yield
