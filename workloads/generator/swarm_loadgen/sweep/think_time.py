"""Shortens the sleeps of a swept task, unless the application may need that time."""

from __future__ import annotations

import functools
import sys
from typing import Any

import gevent

from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.sweep.context import current_sweep

_SHORT_SECONDS = 0.01
_MAX_SHORTENED = 50
"""A loop that sleeps more often is polling, and gets its own pace back."""
_READS = ("GET", "HEAD")


class ThinkTime:
    """The sleeps of one run of a task. After a write, a sleep may wait for a job."""

    def __init__(self, *, is_needed: bool) -> None:
        self.shortened = 0
        self.has_earlier_failure = False
        """Whether a request failed before any sleep was shortened."""
        self._is_needed = is_needed

    def on_request(self, record: ClientRecord) -> None:
        self._is_needed |= is_write(record)
        self.has_earlier_failure |= record.request_class != ANSWERED and not self.shortened

    def end_need(self) -> None:
        self._is_needed = False

    def length_of(self, seconds: float) -> float:
        if self._is_needed or seconds <= _SHORT_SECONDS or self.shortened >= _MAX_SHORTENED:
            return seconds
        self.shortened += 1
        return _SHORT_SECONDS


def is_write(record: ClientRecord) -> bool:
    return record.method not in _READS


def intercept_sleeps() -> None:
    """Locust has made `time.sleep` gevent's, and a file may have imported either by its name."""
    original = gevent.sleep

    @functools.wraps(original)
    def sleep(seconds: float = 0, *arguments: Any, **keywords: Any) -> None:
        sweep = current_sweep()
        original(sweep.sleep_length(seconds) if sweep else seconds, *arguments, **keywords)

    for module in list(sys.modules.values()):
        names = getattr(module, "__dict__", {})
        if names.get("sleep") is original:
            names["sleep"] = sleep
