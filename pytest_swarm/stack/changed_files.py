"""States that a pass may never have run its change, if that has no sweep, or is not in a file with code. Pure."""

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
        is_stated = str(run.audits.changed_code or "")
        return run.status is Status.PASSED and bool(names and names.changed_files) and not is_stated

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.CLOSING_NOTE.routine(_NOTE, untested="whether the changed code ran")
