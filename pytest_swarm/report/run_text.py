"""Words what both `report.html` and GitHub's step summary show of a run, so that they cannot disagree."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.report.model import RunSummary

_CHANGES_UNKNOWN = "We do not know whether the changed files ran. If no tested route reaches a change, it is untested."
HOW_TO_TRY = "To try the Compose settings of the fixes, save this as {name}, and add it after your own files:"


class Listing(NamedTuple):
    title: str
    items: Sequence[str]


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


def changes_and_routes(run: RunSummary) -> list[Listing]:
    """Return the changed files and the tested routes; nothing unless the run released changes since a git ref."""
    names = run.audits.release.names if run.audits and run.audits.release else None
    if not (names and names.changed_files and run.routes):
        return []
    return [
        _listing("Changed files", names.changed_files.paths, names.changed_files.count),
        _listing("Tested routes", run.routes.names, run.routes.count),
    ]


def changes_caveat(run: RunSummary) -> str:
    return "" if run.concluded.changed_code else _CHANGES_UNKNOWN


def _listing(title: str, shown: Sequence[str], count: int) -> Listing:
    rest = [f"and {count - len(shown)} more"] if count > len(shown) else []
    return Listing(f"{title} ({count})", [*shown, *rest])
