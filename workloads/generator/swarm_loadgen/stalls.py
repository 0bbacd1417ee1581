"""A clock that stops while this process is blocked, so that its own stalls never count against the service.

The process stalls when it parses something large, when the machine is overloaded, and when it is suspended.
"""

from __future__ import annotations

import socket
import time
from collections import deque
from collections.abc import Callable
from typing import Any, TypeVar

_TICK_SECONDS = 0.05
_STALL_SECONDS = 0.2  # a shorter delay is ordinary scheduling
_NEGLIGIBLE_SECONDS = 0.005
_KEPT_STALLS = 100

Result = TypeVar("Result")


class RequestTimeout(TimeoutError):
    """The total time for a request has expired, as opposed to the timeout of one socket operation."""


class StallFreeClock:
    """The monotonic clock minus the stalls. Stalls are detected only while a greenlet runs `tick_forever`."""

    def __init__(self) -> None:
        self._stalled = 0.0
        self._last_tick: float | None = None
        self._stalls: deque[tuple[float, float]] = deque(maxlen=_KEPT_STALLS)

    def tick_forever(self) -> None:
        self._last_tick = time.monotonic()
        while True:
            time.sleep(_TICK_SECONDS)
            self.now()

    def now(self) -> float:
        """Return the time in seconds. Each call is a tick, since the caller may be the first to run after a stall."""
        now = time.monotonic()
        if self._last_tick is not None:
            if now - self._last_tick > _STALL_SECONDS:
                self._stalled += now - self._last_tick - _TICK_SECONDS
                self._stalls.append((self._last_tick + _TICK_SECONDS, now))
            self._last_tick = now
        return now - self._stalled

    def stalled(self) -> float:
        """Return the total number of seconds for which the process has been blocked."""
        self.now()
        return self._stalled

    def take_stalls(self) -> list[tuple[float, float]]:
        """Return the start and the end of each stall since the last call, on the monotonic clock."""
        self.now()
        stalls = list(self._stalls)
        self._stalls.clear()
        return stalls

    def left_until(self, deadline: float) -> float:
        """Return the seconds until a deadline on this clock; 0 once it has passed."""
        left = deadline - self.now()
        return left if left > _NEGLIGIBLE_SECONDS else 0.0


CLOCK = StallFreeClock()


def call_ignoring_stalls(sock: socket.socket, operation: Callable[..., Result], *arguments: Any) -> Result:
    """Run a resumable socket operation, and extend its timeout by the stalls that occur meanwhile."""
    timeout = sock.gettimeout()
    started = CLOCK.now()
    is_extended = False
    try:
        while True:
            try:
                return operation(*arguments)
            except TimeoutError as error:
                left = CLOCK.left_until(started + (timeout or 0.0))
                # An errno means that the kernel has dropped the connection.
                if not left or error.errno or isinstance(error, RequestTimeout):
                    raise
                sock.settimeout(left)
                is_extended = True
    finally:
        if is_extended:
            sock.settimeout(timeout)


def yield_to_greenlets() -> None:
    """Yield to other greenlets. A read never yields while a fast server keeps the socket buffer full."""
    time.sleep(0)
