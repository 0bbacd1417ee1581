"""A clock for tests with short real waits, which excludes the time that the process was stalled on a busy machine.

A timeout then expires only if the code had a chance to run. After a stall of any length, the event loop first handles
all pending I/O, and the next timeout expires only several iterations later.
"""

import asyncio
import selectors
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from unittest.mock import patch

from orchestrator import clock

ITERATION_S = 0.01
"""The maximum time counted for one event loop iteration, besides its CPU time. An idle iteration takes this long."""


class _Selector(selectors.DefaultSelector):
    def __init__(self) -> None:
        super().__init__()
        self.now = self._last_monotonic = time.monotonic()
        self._last_cpu_time = time.thread_time()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(ITERATION_S if timeout is None else min(timeout, ITERATION_S))
        monotonic, cpu_time = time.monotonic(), time.thread_time()
        cpu_used = cpu_time - self._last_cpu_time
        self.now += cpu_used + min(max(monotonic - self._last_monotonic - cpu_used, 0.0), ITERATION_S)
        self._last_monotonic, self._last_cpu_time = monotonic, cpu_time
        return ready


class _Loop(asyncio.SelectorEventLoop):
    latest: "_Loop | None" = None

    def __init__(self) -> None:
        self._clock = _Selector()
        super().__init__(self._clock)
        _Loop.latest = self

    def time(self) -> float:
        return self._clock.now


def _monotonic() -> float:
    """The running loop's time, in every thread; the system's monotonic time while no loop runs."""
    loop = _Loop.latest
    return loop.time() if loop is not None and loop.is_running() else time.monotonic()


@contextmanager
def patch_event_loops() -> Iterator[None]:
    """Use this clock in `asyncio.run`, in the orchestrator and in PySyncObj."""
    pysyncobj_time = SimpleNamespace(CLOCK_MONOTONIC_RAW=None, clock_gettime=lambda _: _monotonic())
    with (
        patch("asyncio.events.new_event_loop", _Loop),
        patch.object(clock, "monotonic", _monotonic),
        patch("pysyncobj.monotonic.time", pysyncobj_time),
    ):
        yield
