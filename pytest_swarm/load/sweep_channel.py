"""Orders the sweeps of one Locust process, and reads their results."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Callable
from pathlib import Path

from pytest_swarm.runtime.errors import LimitReached, SwarmError
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from swarm_loadgen.sweep.messages import ORDER_FILE, RESULT_FILE, SWEEP_SECONDS, Order, Result

_POLL_SECONDS = 0.01
_EXIT_POLL_SECONDS = 0.5
"""Asking the engine whether Locust still runs takes CPU time from the sweep."""
_TIMEOUT = 2 * SWEEP_SECONDS + 30.0
"""An order may have a second round of users, with its own limit."""


class SweepFailed(SwarmError):
    """A sweep has no result. The message says why."""


class SweepTooLong(SweepFailed, LimitReached):
    pass


class SweepChannel:
    """`exit_reason` returns why Locust has ended, or "" while it runs."""

    def __init__(self, files: Path, results: Path, exit_reason: Callable[[], str]) -> None:
        self._order_file = files / ORDER_FILE
        self._result_file = results / RESULT_FILE
        self._exit_reason = exit_reason
        self._number = 0
        self._next_exit_poll = 0.0
        self.limit_factor = 1

    def send(self, order: Order) -> None:
        self._number += 1
        order = dataclasses.replace(order, number=self._number, limit_factor=self.limit_factor)
        write_atomically(self._order_file, order.to_json())

    def receive(self) -> Result:
        """Return the result of the latest order. Raises SweepFailed."""
        timeout = _TIMEOUT * self.limit_factor
        try:
            result = wait_until(self._arrived, what="a sweep", timeout=timeout, interval=_POLL_SECONDS)
        except DeadlineExceeded:
            raise SweepTooLong(f"Locust did not end a sweep within {timeout:g} s") from None
        if result.failure:
            raise (SweepTooLong if result.reached_limit else SweepFailed)(result.failure)
        return result

    def end(self) -> None:
        """Let Locust end, which waits for this once it has received an order."""
        if self._number:
            self.send(Order(is_last=True))

    def remove_results(self) -> None:
        # This includes partial copies.
        for file in self._result_file.parent.glob(f"{self._result_file.stem}.*"):
            file.unlink(missing_ok=True)

    def _arrived(self) -> Done[Result] | NotYet:
        if self._result_file.exists():
            result = Result.from_json(self._result_file.read_text(encoding="utf-8"))
            self._result_file.unlink()
            if result.number == self._number:
                return Done(result)
        if time.monotonic() >= self._next_exit_poll:
            if reason := self._exit_reason():
                raise SweepFailed(reason)
            self._next_exit_poll = time.monotonic() + _EXIT_POLL_SECONDS
        return NotYet("its tasks are running")
