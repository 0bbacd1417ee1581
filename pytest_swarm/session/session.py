"""The state of one pytest session or command: its options, its clusters and its results."""

from __future__ import annotations

import dataclasses
import math
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.options import Options
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    from pytest_swarm.analysis.baseline import Comparison, Figures
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.measure.result import Result
    from pytest_swarm.report.failure_archive import FailureArchive
    from pytest_swarm.report.model import FailedTest, OrchestrationSummary, SearchFinding, ShutdownSummary
    from pytest_swarm.report.process_outcome import Drawing, ProcessOutcome
    from pytest_swarm.verdict.model import Conclusion, Problem


@dataclasses.dataclass
class Session:
    """Everything that the reports are made from."""

    options: Options
    progress: Progress
    dialect: Dialect = KEYWORDS
    is_pytest: bool = False  # whether its runs belong to tests
    clusters: dict[str, Cluster] = dataclasses.field(default_factory=dict)
    """The cluster that was booted last, by its engine."""
    runs: list[Result] = dataclasses.field(default_factory=list)
    shutdowns: list[ShutdownSummary] = dataclasses.field(default_factory=list)
    """The results of `Service.check_shutdown`."""
    without_load: list[tuple[OrchestrationSummary, Drawing]] = dataclasses.field(default_factory=list)
    """The DNS watches and failovers that belong to no load, with their charts."""
    figures: dict[str, Figures] = dataclasses.field(default_factory=dict)
    """The metrics of each valid run, by its test and its name."""
    tests_with_loads: set[str] = dataclasses.field(default_factory=set)
    """The node ids of all tests that had a run, valid or not."""
    passed_tests: set[str] = dataclasses.field(default_factory=set)  # the node ids, in this process
    failed_reports: list[Any] = dataclasses.field(default_factory=list)  # pytest's own, of all processes
    failed_tests: list[FailedTest] = dataclasses.field(default_factory=list)
    """Those of all processes; set before the reports are written."""
    search_findings: list[SearchFinding] = dataclasses.field(default_factory=list)  # set with `failed_tests`
    explained_runs: set[tuple[str, str]] = dataclasses.field(default_factory=set)
    """The test and the name of each run whose problems pytest prints as the test's failure."""
    baseline: Mapping[str, Figures] | None = None
    baseline_format: int | None = None
    baseline_docker_version: str = ""
    baseline_needs_ipvs: bool = False  # whether it was measured in host mode if this kernel has no IPVS
    comparison: Comparison | None = None
    regressions: Sequence[str] = ()  # why the only run of a command fails on its baseline
    any_failed: bool = False  # whether a test or a run has failed so far; decides `--keep on-failure`
    has_failed: bool = False
    """Whether the exit status is not 0; set before the reports are written."""
    failure: str = ""
    """Why it is not 0, if that is known and no test or run shows it."""
    early_verdict: tuple[Conclusion, list[Problem]] | None = None  # of a command that ended without a run
    early_pass: Conclusion | None = None  # of a command that had nothing to release
    another_test_follows: bool = False
    """True only during the teardown of a test that is not the last."""
    kept_clusters: list[Cluster] = dataclasses.field(default_factory=list)
    notes: list[str] = dataclasses.field(default_factory=list)  # for the end of the output
    failure_archives: list[FailureArchive] = dataclasses.field(default_factory=list)
    failures_not_archived: list[str] = dataclasses.field(default_factory=list)
    outcomes_of_workers: list[ProcessOutcome] = dataclasses.field(default_factory=list)
    start_directory: Path = dataclasses.field(default_factory=Path.cwd)
    """What the options' folders are relative to: a test may change the working directory."""
    began: float = dataclasses.field(default_factory=time.time)
    """In seconds since the epoch. A worker of pytest-xdist has the controller's."""

    @property
    def search_seconds_left(self) -> float:
        limit = self.options.search_time
        return self.began + limit - time.time() if limit else math.inf

    @property
    def is_verbose(self) -> bool:
        return not self.progress.is_brief

    @property
    def report_dir(self) -> Path | None:
        """The absolute path of the report folder. Messages show `options.report_dir`, as the user typed it."""
        return self.options.report_dir and (self.start_directory / self.options.report_dir).resolve()

    @property
    def failures_directory(self) -> Path:
        """The folder for failure archives, which outlive the cluster's own folder."""
        return (self.report_dir or (self.start_directory / self.options.storage).resolve()) / "failures"

    @property
    def is_unused(self) -> bool:
        """Whether no test has used the plugin, and no option asks for a report on a baseline."""
        has_results = self.clusters or self.runs or self.shutdowns or self.outcomes_of_workers or self.failed_tests
        has_remarks = self.notes or self.kept_clusters or self.failure_archives or self.failures_not_archived
        return not (has_results or has_remarks or self.comparison or self.options.save)

    def expects(self, run: Result) -> bool:
        """Whether the run's test has caught `BudgetBroken`, which every valid run over its budget raises."""
        is_caught = any(verdict.key != ABANDONED_KEY for verdict in run.broken)
        return is_caught and run.status != "invalid" and run.config.scenario in self.passed_tests

    def wants_to_keep_cluster(self) -> bool:
        keep = self.options.keep
        return keep == "always" or (keep == "on-failure" and self.any_failed)
