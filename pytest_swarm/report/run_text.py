"""Words what both `report.html` and GitHub's step summary show of a run, so that they cannot disagree."""

from __future__ import annotations

from pytest_swarm.report.model import RunSummary

HOW_TO_TRY = "To try the Compose settings of the fixes, save this as {name}, and add it after your own files:"


def seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.3f} s"


def request_figures(run: RunSummary) -> dict[str, str]:
    """Return the main figures of the requests, by label."""
    return {
        "sent": str(run.sent),
        "lost": str(run.lost),
        # Only the service's own log of requests shows a duplicate.
        "duplicates": str(run.classes.duplicate) if run.tasks else "not detectable",
        "downtime": seconds(run.longest_gap_seconds),
        "latency p50": seconds(run.p50_seconds),
        "latency p99": seconds(run.p99_seconds),
    }


def durations(run: RunSummary) -> list[tuple[str, str]]:
    """Return the name and the duration of each operation and fault."""
    return [
        (operation.name, "outlasted the load" if operation.seconds is None else seconds(operation.seconds))
        for operation in run.operations
    ]
