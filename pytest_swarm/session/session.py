"""The state of one pytest session or command: its options, its clusters and its results."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.analysis.baseline import Comparison, Figures, compare, with_full_names
from pytest_swarm.analysis.budget import ABANDONED_KEY
from pytest_swarm.options import Options
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.host.writable import write_problem
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session import baseline_store
from pytest_swarm.verdict.model import Conclusion

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.measure.result import Result
    from pytest_swarm.report.failure_archive import FailureArchive
    from pytest_swarm.report.model import ProcessOutcome, ShutdownSummary


@dataclasses.dataclass
class Session:
    """Everything that the reports are made from."""

    options: Options
    progress: Progress
    dialect: Dialect = KEYWORDS
    clusters: dict[str, Cluster] = dataclasses.field(default_factory=dict)
    """The cluster that was booted last, by its engine."""
    runs: list[Result] = dataclasses.field(default_factory=list)
    shutdowns: list[ShutdownSummary] = dataclasses.field(default_factory=list)
    """The results of `Service.check_shutdown`."""
    figures: dict[str, Figures] = dataclasses.field(default_factory=dict)
    """The metrics of each valid run, by its test and its name."""
    tests_with_loads: set[str] = dataclasses.field(default_factory=set)
    """The node ids of all tests that had a run, valid or not."""
    passed_tests: set[str] = dataclasses.field(default_factory=set)  # the node ids, in this process
    baseline: Mapping[str, Figures] | None = None
    baseline_format: int = baseline_store.FORMAT
    baseline_docker_version: str = ""
    comparison: Comparison | None = None
    fails_on_baseline: bool = False  # whether the only run of a command has regressed
    any_failed: bool = False  # whether a test or a run has failed so far; decides `--keep on-failure`
    has_failed: bool = False
    """Whether the exit status is not 0; set before the reports are written."""
    early_verdict: list[str] = dataclasses.field(default_factory=list)  # of a command that ended without a run
    early_pass: Conclusion | None = None  # of a command that had nothing to release
    lacks_reports: bool = False  # whether writing a report failed
    another_test_follows: bool = False
    """True only during the teardown of a test that is not the last."""
    kept_clusters: list[Cluster] = dataclasses.field(default_factory=list)
    notes: list[str] = dataclasses.field(default_factory=list)  # for the end of the output
    failure_archives: list[FailureArchive] = dataclasses.field(default_factory=list)
    failures_not_archived: list[str] = dataclasses.field(default_factory=list)
    outcomes_of_workers: list[ProcessOutcome] = dataclasses.field(default_factory=list)
    start_directory: Path = dataclasses.field(default_factory=Path.cwd)
    """What the options' folders are relative to: a test may change the working directory."""

    @property
    def report_dir(self) -> Path | None:
        """The absolute path of the report folder. Messages show `options.report_dir`, as the user typed it."""
        return self.options.report_dir and (self.start_directory / self.options.report_dir).resolve()

    @property
    def failures_directory(self) -> Path:
        """The folder for failure archives, which outlive the cluster's own folder."""
        return (self.report_dir or (self.start_directory / self.options.storage).resolve()) / "failures"

    def expects(self, run: Result) -> bool:
        """Whether the run's test has caught `BudgetBroken`, which every valid run over its budget raises."""
        is_caught = any(verdict.key != ABANDONED_KEY for verdict in run.broken)
        return is_caught and run.status != "invalid" and run.config.scenario in self.passed_tests

    def wants_to_keep_cluster(self) -> bool:
        keep = self.options.keep
        return keep == "always" or (keep == "on-failure" and self.any_failed)


def load_baseline(session: Session) -> None:
    """Read the baseline, and check the result folders, before anything runs. Raises UsageError."""
    options = session.options
    prefix = session.dialect.option_prefix
    for name, folder in {"report-dir": options.report_dir, "storage": options.save and options.storage}.items():
        if folder and (problem := write_problem(folder)):
            raise UsageError(f"{prefix}{name} is {str(folder)!r}: {problem}")
    if options.compare is not None:
        try:
            baseline = baseline_store.read(options.storage, options.compare, prefix)
        except baseline_store.BadBaseline as error:
            raise UsageError(f"{prefix}compare is {options.compare!r}: {error}") from None
        session.baseline, session.baseline_format, session.baseline_docker_version = baseline


def has_regressed(session: Session, measures: Callable[[str, str], bool] | None = None) -> bool:
    """Compare the session with its baseline, if any, and return whether a metric rose beyond its tolerance."""
    if session.baseline is None:
        return False
    baseline = session.baseline
    ambiguous: tuple[str, ...] = ()
    if session.baseline_format == baseline_store.SHORT_NAMES_FORMAT:
        baseline, ambiguous = with_full_names(baseline, session.tests_with_loads)
    comparison = compare(baseline, session.figures, session.options.compare_fail, measures)
    session.comparison = dataclasses.replace(comparison, ambiguous=ambiguous)
    return bool(session.comparison.regressions)
