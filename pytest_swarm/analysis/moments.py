"""Derives from a run's operations when its times begin, and when a task died with its node. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_swarm.analysis.phases import Operation


def time_origin(operations: Iterable[Operation], first_request: float) -> float:
    """Return second 0 of the verdict and the reports: the start of the first change or fault, if there is one."""
    return min((operation.started for operation in operations), default=first_request)


def task_end(node: str, started: float, reported_end: float, operations: Iterable[Operation]) -> float:
    """Return when a task ended, which is at the latest when a fault killed its node. Infinite if it still runs.

    A killed node reports nothing: its engine dates the end at its own restart, and the managers at a timeout.
    """
    kills = (fault.started for fault in operations if node in fault.killed and started <= fault.started)
    return min([reported_end, *kills])
