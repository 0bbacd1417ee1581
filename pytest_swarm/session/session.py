"""What one pytest session knows: its options, the cluster it booted and the loads it ran."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.analysis.baseline import Comparison, Figures
from pytest_swarm.analysis.scenario_names import folder_name
from pytest_swarm.options import Options
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session.baseline_store import FORMAT

if TYPE_CHECKING:
    import pytest

    from pytest_swarm.analysis.url_findings import WatchRun
    from pytest_swarm.measure.load import LoadRun
    from pytest_swarm.providers.local import Cluster
    from pytest_swarm.report.failure_archive import FailureArchive
    from pytest_swarm.report.model import Outcome


@dataclasses.dataclass
class Session:
    """Kept in `config.stash`; the report is made from it after the last test.

    `clusters` has the one booted last on each engine. `figures` are those of each valid run, by its test and its name,
    and `tests_with_loads` the node ids of all tests that had a run, valid or not.
    `has_failed` is set before the reports are written, if the exit status is not 0.
    `another_test_follows` is true only while a test is taken down to make room for the next one.
    `failures_not_archived` says of each failure that has no archive why not.
    """

    options: Options
    progress: Progress
    clusters: dict[str, Cluster] = dataclasses.field(default_factory=dict)
    runs: list[LoadRun | WatchRun] = dataclasses.field(default_factory=list)
    figures: dict[str, Figures] = dataclasses.field(default_factory=dict)
    tests_with_loads: set[str] = dataclasses.field(default_factory=set)
    baseline: Mapping[str, Figures] | None = None
    baseline_format: int = FORMAT
    comparison: Comparison | None = None
    any_failed: bool = False
    has_failed: bool = False
    lacks_reports: bool = False
    another_test_follows: bool = False
    kept_clusters: list[Cluster] = dataclasses.field(default_factory=list)
    failure_archives: list[FailureArchive] = dataclasses.field(default_factory=list)
    failures_not_archived: list[str] = dataclasses.field(default_factory=list)
    outcomes_of_workers: list[Outcome] = dataclasses.field(default_factory=list)

    @property
    def failures_directory(self) -> Path:
        """Where archives of failures go: they outlive the cluster, whose own folder is removed with it."""
        root = self.options.report_dir or self.options.storage
        return root.resolve() / "failures"

    def wants_to_keep_cluster(self) -> bool:
        keep = self.options.keep
        return keep == "always" or (keep == "on-failure" and self.any_failed)


@functools.cache
def session_key() -> pytest.StashKey[Session]:
    """Return the session's key in `config.stash`. Commands have a session too, but no use for pytest."""
    import pytest

    return pytest.StashKey[Session]()


def session_of(config: pytest.Config) -> Session:
    return config.stash[session_key()]


def results_directory(root: Path, test: str, load: str) -> Path:
    """Make an empty folder for the results of one load of one test."""
    directory = root / folder_name(test) / load
    directory.mkdir(parents=True, exist_ok=True)
    for name in ("requests.jsonl", "control.jsonl", "end.json"):
        (directory / name).unlink(missing_ok=True)
    return directory
