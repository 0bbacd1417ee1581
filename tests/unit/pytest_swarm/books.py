"""Builders of client records and server events for the tests of the pure parts."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_swarm.analysis.cpu_pressure import CpuSample
from pytest_swarm.analysis.ledger import ClientRecord, ServerEvent


def record(
    number: int, fate: str = "answered", *, at: float = 0.0, seconds: float = 1.0, version: str | None = "1"
) -> ClientRecord:
    return ClientRecord(
        request_id=f"run-{number:06d}",
        request_class=fate,
        scheduled=at,
        started_monotonic=0.0,
        finished=at + seconds,
        finished_monotonic=seconds,
        stage="done" if fate == "answered" else "head",
        target="198.18.0.2:8080",
        version=version if fate == "answered" else None,
        task=None,
        connection=f"u0-{number}",
        reused=False,
        connection_age=0.0,
        local_port=40000 + number,
        detail=None if fate == "answered" else fate,
    )


def busy_samples(times: Iterable[float]) -> list[CpuSample]:
    """Return the counters of two cores that are never idle, and for which a process always waits."""
    return [CpuSample(time, waited_seconds=time, idle_ticks=0, ticks=int(200 * time), cores=2) for time in times]


def received(number: int, *, time: float = 0.1, task: str = "web.1.abc") -> ServerEvent:
    return ServerEvent("received", f"run-{number:06d}", time, task, "n1", "1")


def finished(number: int, *, time: float = 0.9, task: str = "web.1.abc") -> ServerEvent:
    return ServerEvent("finished", f"run-{number:06d}", time, task, "n1", "1")
