"""Decides from the kernel's counters whether a machine was short of CPU. Pure.

The kernel's pressure stall information (PSI) has the time in which a runnable process waited for a CPU. That includes
the waits of a container at its own CPU limit, so the machine must also have had almost no idle time.
"""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Sequence

from pytest_swarm.runtime.messages import counted

_MIN_WAITING_SHARE = 0.5
_MAX_IDLE_SHARE = 0.1
_WAITED = re.compile(r"^some .*total=(\d+)$", re.MULTILINE)
_TICKS = re.compile(r"^cpu +((?:\d+ ){7}\d+)", re.MULTILINE)
"""The columns from `user` to `steal`. The later ones are part of the first."""
_CORE = re.compile(r"^cpu\d", re.MULTILINE)


@dataclasses.dataclass(frozen=True)
class CpuSample:
    """A machine's counters since its boot, at `time` on its clock. The ticks are those of all cores together."""

    time: float
    waited_seconds: float
    idle_ticks: int
    ticks: int
    cores: int


def parse_sample(counters: str, time: float) -> CpuSample | None:
    """Parse the text of /proc/pressure/cpu and /proc/stat."""
    waited = _WAITED.search(counters)
    columns = _TICKS.search(counters)
    if waited is None or columns is None:
        return None
    ticks = [int(column) for column in columns[1].split()]
    _user, _nice, _system, idle, iowait, *_ = ticks
    return CpuSample(time, int(waited[1]) / 1e6, idle + iowait, sum(ticks), len(_CORE.findall(counters)))


def describe_shortage(samples: Sequence[CpuSample], periods: Sequence[tuple[float, float]]) -> str | None:
    """Return the machine's CPU pressure if it was short of CPU during these periods, or else None."""
    intervals = [
        (first, last)
        for first, last in itertools.pairwise(samples)
        if any(began < last.time and first.time < ended for began, ended in periods)
    ]
    seconds = sum(last.time - first.time for first, last in intervals)
    ticks = sum(last.ticks - first.ticks for first, last in intervals)
    if seconds <= 0 or ticks <= 0:
        return None
    waiting_share = sum(last.waited_seconds - first.waited_seconds for first, last in intervals) / seconds
    idle_share = sum(last.idle_ticks - first.idle_ticks for first, last in intervals) / ticks
    if waiting_share < _MIN_WAITING_SHARE or idle_share > _MAX_IDLE_SHARE:
        return None
    return f"processes waited for its {counted(samples[-1].cores, 'core')} {min(waiting_share, 1):.0%} of the time"
