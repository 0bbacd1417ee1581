"""The progress line of a running load."""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.runtime import clock
from swarm_loadgen.record import LOST_CLASSES, UNSENT

_PERIOD_SECONDS = 0.5
_RECENT_SECONDS = 2.0
ANNOUNCE_SECONDS = 30.0


class LiveStatus:
    """Shows the counts, the rate and the slot that is being replaced, from `start` to `stop`."""

    def __init__(
        self,
        counts: Callable[[], Counter[str]],
        transitions: Callable[[], Sequence[Transition]],
        show: Callable[[str], None],
        announce: Callable[[str], None],
    ) -> None:
        """`announce` gets the line at longer intervals, while requests are failing."""
        self._announce = announce
        self._counts = counts
        self._transitions = transitions
        self._show = show
        self._began = time.monotonic()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="live-status", daemon=True)

    def start(self) -> None:
        self._began = time.monotonic()
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join()

    def line(self) -> str:
        counts = self._counts()
        now = clock.now()
        sent = counts.total() - counts[UNSENT]
        rate = sent / max(time.monotonic() - self._began, 1.0)
        slots = {transition.slot for transition in self._transitions()[-20:] if now - transition.time < _RECENT_SECONDS}
        replaced = f", replacing slot {' and '.join(map(str, sorted(slots)))}" if slots else ""
        return f"{sent} sent, {_failed(counts)} failed, {rate:.0f} per second{replaced}"

    def _run(self) -> None:
        announced = time.monotonic()
        failed = 0
        while not self._stopped.wait(_PERIOD_SECONDS):
            self._show(self.line())
            if time.monotonic() > announced + ANNOUNCE_SECONDS and _failed(self._counts()) > failed:
                announced = time.monotonic()
                failed = _failed(self._counts())
                self._announce(self.line())


def _failed(counts: Counter[str]) -> int:
    """Not all of these are lost: only the verdict knows which of them are excused."""
    return sum(counts[name] for name in LOST_CLASSES)
