"""What one process has to report. A worker of pytest-xdist sends it to the controller as plain data."""

from __future__ import annotations

from msgspec import Struct

from pytest_swarm.report.model import Summary
from pytest_swarm.verdict.model import Conclusion
from pytest_swarm.verdict.sections import ReportSection


class Drawing(Struct):
    """The packed chart of one run, and its time origin in seconds since the epoch."""

    origin: float
    figure: str


class TerminalVerdict(Struct):
    """How much of one run's verdict the terminal shows."""

    brief: tuple[Conclusion, list[str]] | None
    """The result of `without_routine`; None with -v."""
    is_explained: bool
    """Whether the failure of its test already shows the exceeded limits and the problems."""


class ProcessOutcome(Struct):
    """The summary, and what only the terminal, the page or GitHub shows."""

    summary: Summary
    drawings: list[Drawing]
    """One for each run of the summary; empty if no page is written."""
    drawings_without_load: list[Drawing]
    """One for each entry of the summary's `without_load`."""
    sections: list[list[ReportSection]]
    """Those of each run of the summary."""
    verdicts: list[TerminalVerdict]
    """One for each run of the summary."""
    progress: list[str]
    annotations: list[str]
    """One for each run of the summary: GitHub's command that marks it as failed, or "" if it has no fault."""
    not_archived: list[str]
    """Why a failure has no archive: lines for the terminal."""
    hints: list[str]
    """How to enter the clusters that were kept: lines for the terminal."""

    @property
    def is_empty(self) -> bool:
        """Whether there is no cluster, load or failure to report."""
        summary = self.summary
        has_failures = summary.failures or summary.failed_tests or self.not_archived
        return not (summary.clusters or summary.runs or summary.shutdowns or has_failures)
