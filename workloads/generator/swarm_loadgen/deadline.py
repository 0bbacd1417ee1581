"""Limits the total time of a request. Socket timeouts never fire while the server keeps trickling bytes."""

from __future__ import annotations

import gevent

from swarm_loadgen.stalls import CLOCK, RequestTimeout


class Deadline:
    """Raises RequestTimeout in its `with` block after `seconds`. Unlike `gevent.Timeout`, it excludes stalls."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._end = CLOCK.now() + seconds
        self._greenlet = gevent.getcurrent()

    def __enter__(self) -> None:
        self._start(self._seconds)

    def __exit__(self, *_: object) -> None:
        self._timer.close()

    def _start(self, seconds: float) -> None:
        self._timer = gevent.get_hub().loop.timer(seconds)
        self._timer.start(self._expire)

    def _expire(self) -> None:
        if left := CLOCK.left_until(self._end):
            self._timer.close()
            self._start(left)
        else:
            self._greenlet.throw(RequestTimeout(f"no complete response within {self._seconds:g} s"))
