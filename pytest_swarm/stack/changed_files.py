"""States that a passing release without sweeps may never have run the code that it changes. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.wording import Versions

_NOTE = "the changed code may not have run: the report lists the changed files beside the tested routes"


class ChangedFilesExplainer(Explainer):
    topic = Topic.CHANGE

    def applies_to(self, run: Measured) -> bool:
        names = Versions.of(run).names
        return run.status is Status.PASSED and bool(names and names.changed_files) and run.audits.changed_code is None

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.CLOSING_NOTE.routine(_NOTE, untested="whether the changed code ran")
