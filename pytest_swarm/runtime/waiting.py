"""Polls a condition until a deadline. On a timeout, the error reports the last observed state."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Generic, TypeVar

from pytest_swarm.runtime.background import raise_if_cancelled
from pytest_swarm.runtime.errors import ExpectedError, is_expected

__tracebackhide__ = is_expected
Value = TypeVar("Value")
_pending: dict[object, str] = {}


@dataclasses.dataclass(frozen=True)
class Done(Generic[Value]):
    """The condition is met."""

    value: Value


@dataclasses.dataclass(frozen=True)
class NotYet:
    """The condition is not met yet."""

    reason: str


class DeadlineExceeded(ExpectedError):
    """A condition was not met before its timeout. The message ends with the last observed state."""


class CannotSucceed(DeadlineExceeded):
    """A wait ended early, because its condition cannot be met before its timeout. The message gives the cause."""


Condition = Callable[[], Done[Value] | NotYet]
Obstacle = Callable[[float], str]
"""Returns why a condition cannot be met within the given seconds, or "" while it can."""


def wait_until(
    condition: Condition[Value],
    *,
    what: str,
    timeout: float,
    interval: float = 0.1,
    obstacle: Obstacle | None = None,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> Value:
    """Poll `condition` every `interval` seconds and return its value.

    Raises DeadlineExceeded, naming `what`, and does so at once if there is an `obstacle`.
    """
    deadline = clock() + timeout
    with waiting_for(what) as describe:
        while True:
            result = condition()
            if isinstance(result, Done):
                return result.value
            if clock() >= deadline:
                raise DeadlineExceeded(f"timed out after {timeout:g} s waiting for {what}; last seen: {result.reason}")
            if obstacle is not None and (cause := obstacle(deadline - clock())):
                raise CannotSucceed(f"stopped waiting for {what}: {cause}")
            describe(f"{what}, up to {timeout:.0f} s: {result.reason}")
            raise_if_cancelled()
            sleep(interval)


@contextlib.contextmanager
def waiting_for(what: str) -> Iterator[Callable[[str], None]]:
    """List the block among the `pending_waits`. Yields a function that replaces its description."""
    _pending[key := object()] = what
    try:
        yield functools.partial(_pending.__setitem__, key)
    finally:
        del _pending[key]


def pending_waits() -> dict[object, str]:
    """Describe the waits of all threads, each under a key that lasts as long as the wait."""
    return _pending.copy()


@contextlib.contextmanager
def cancellable_pool(size: int) -> Iterator[tuple[ThreadPoolExecutor, threading.Event]]:
    """Yield a thread pool and an event that is set on exit, so no thread goes on after an error or Ctrl-C."""
    cancelled = threading.Event()
    with ThreadPoolExecutor(size) as pool:
        try:
            yield pool, cancelled
        finally:
            cancelled.set()
