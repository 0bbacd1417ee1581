"""Writes `report.html`: one self-contained file with the verdict, the counts and the chart of each run."""

from __future__ import annotations

import base64
import dataclasses
import functools
import glob
import hashlib
import re
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from pathlib import Path

from jinja2 import Environment, PackageLoader, StrictUndefined, Template

from pytest_swarm.analysis.baseline import Comparison, Row
from pytest_swarm.analysis.loss_groups import when_lost
from pytest_swarm.analysis.metrics import VIOLATIONS_KEY
from pytest_swarm.analysis.scenario_names import name_with_file, run_title
from pytest_swarm.cluster.engines import docker_named
from pytest_swarm.cluster.logs.log_archive import LOGS_FOLDER
from pytest_swarm.load.locust_report import REPORT_FILE
from pytest_swarm.report import headline, run_text
from pytest_swarm.report.figure import COLOURS, SYMBOLS
from pytest_swarm.report.limits import KeyRow, chart_lines, key_rows
from pytest_swarm.report.model import LossGroupSummary, RunSummary, Summary
from pytest_swarm.report.overview import Overview
from pytest_swarm.report.process_outcome import Drawing
from pytest_swarm.report.stop_chart import stop_chart
from pytest_swarm.report.timeline import MOST_SUCCESS_BARS
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Problem
from pytest_swarm.verdict.sections import ReportSection
from pytest_swarm.verdict.text import split_config
from swarm_loadgen.record import CLASSES

FILE_NAME = "report.html"
_FOLDER = Path(__file__).with_name("page")
_SCRIPTS = ("uPlot/uPlot.iife.min.js", "marks.js", "cluster_plots.js", "request_plots.js", "figure.js", "report.js")
_CODE_SPAN = re.compile(r"`([^`\n]+)`")


@dataclasses.dataclass(frozen=True)
class Chapter:
    """One run on the page."""

    summary: RunSummary
    drawing: Drawing
    logs: Sequence[str] = ()
    """The saved logs, as paths relative to the page."""
    locust_report: str = ""
    """Locust's own report, relative to the page; empty for a run without a load."""
    keys: Sequence[KeyRow] = ()
    """The keys of its budget and its baseline."""
    sections: Sequence[ReportSection] = ()
    number: int = 0
    """Its position among the runs."""

    @property
    def title(self) -> str:
        """Only a benchmark's run has another title than its test."""
        title = run_title(self.summary.test)
        return self.summary.scenario if title == self.summary.test else title

    @property
    def severity(self) -> tuple[float, ...]:
        """Orders the repeated runs of a scenario."""
        metrics = self.summary.audits.metrics() if self.summary.audits else {}
        duration = sum(step.seconds or 0.0 for step in self.summary.operations if not step.is_fault)
        return self.summary.lost, metrics.get(VIOLATIONS_KEY, 0), metrics.get("dns_wrong", 0), duration

    @property
    def failed_limits(self) -> list[str]:
        return headline.failed_limits(self.summary)

    @property
    def word(self) -> str:
        return headline.result_word(self.summary)

    @property
    def conclusion(self) -> Conclusion:
        return headline.shown_conclusion(self.summary, self.summary.concluded)

    @property
    def is_good(self) -> bool:
        return headline.is_good(self.summary)

    def when_lost(self, group: LossGroupSummary) -> str:
        """Return the times of these losses, in the words of the verdict."""
        return when_lost(group.due or group.first, group.first, group.last, self.drawing.origin)

    @property
    def shutdown_problem(self) -> Problem | None:
        """The problem that the shutdown check found. Without the budget key `abandoned`, a fault is only a warning."""
        run = self.summary
        if not (run.audits and run.audits.shutdown and run.audits.shutdown.fault):
            return None
        code = run.audits.shutdown.fault.code
        return next((problem for problem in run.problems if problem.code == code and not problem.lost), None)

    @property
    def has_only_shutdown_failed(self) -> bool:
        """Whether the load's chart shows nothing of what went wrong."""
        return not self.is_good and not self.summary.lost and self.summary.problems == [self.shutdown_problem]


def write_page(
    directory: Path,
    summary: Summary,
    drawings: Sequence[Drawing],
    overview: Overview | None = None,
    comparison: Comparison | None = None,
    drawings_without_load: Sequence[Drawing] = (),
    sections: Sequence[Sequence[ReportSection]] = (),
) -> Path:
    """Write the page and return its path. `drawings` and `sections` must be in the order of the summary's runs."""
    compared = defaultdict(list)
    for row in comparison.rows if comparison else ():
        compared[row.run].append(row)
    chapters = [
        Chapter(
            run,
            drawing,
            logs=_find(directory, run, f"{LOGS_FOLDER}/*.log"),
            locust_report="".join(_find(directory, run, REPORT_FILE)),
            keys=key_rows(run.budget, compared[f"{run.test} {run.load}"]),
            sections=sections[number] if sections else (),
            number=number,
        )
        for number, (run, drawing) in enumerate(zip(summary.runs, drawings, strict=True))
    ]
    directory.mkdir(parents=True, exist_ok=True)
    write_atomically(directory / FILE_NAME, render(summary, chapters, overview, comparison, drawings_without_load))
    return directory / FILE_NAME


def _find(directory: Path, run: RunSummary, pattern: str) -> list[str]:
    return [str(path.relative_to(directory)) for path in sorted(directory.glob(f"{glob.escape(run.folder)}/{pattern}"))]


def render(
    summary: Summary,
    chapters: Sequence[Chapter],
    overview: Overview | None = None,
    comparison: Comparison | None = None,
    drawings_without_load: Sequence[Drawing] = (),
) -> str:
    """Render the page. Text from tests, services and the network is escaped."""
    script = "\n".join((_FOLDER / name).read_text(encoding="utf-8") for name in _SCRIPTS)
    return _template().render(
        summary=summary,
        chapters=chapters,
        overview=overview,
        comparison=comparison,
        headline=headline.headline(summary),
        unexplained_failures=headline.unexplained_failures(summary),
        classes=CLASSES,
        loads_of=Counter(chapter.summary.test for chapter in chapters),
        without_load=list(zip(summary.without_load or (), drawings_without_load, strict=True)),
        colours=COLOURS,
        symbols=SYMBOLS,
        most_success_bars=MOST_SUCCESS_BARS,
        script=script,
        script_digest=base64.b64encode(hashlib.sha256(script.encode()).digest()).decode(),
    )


@functools.cache
def _template() -> Template:
    """Cached, because compiling the template takes longer than rendering it."""
    environment = Environment(
        loader=PackageLoader("pytest_swarm.report", "page"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["counted"] = counted
    environment.filters["when"] = lambda moment: time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(moment))
    environment.filters["seconds"] = run_text.seconds
    environment.filters["docker_named"] = docker_named
    environment.filters["basename"] = lambda path: Path(path).name
    environment.filters["split_at_code"] = _CODE_SPAN.split
    environment.filters["split_config"] = split_config
    environment.filters["cells"] = Row.cells
    environment.filters["chart_lines"] = chart_lines
    environment.filters["name_with_file"] = name_with_file
    environment.filters["stop_chart"] = stop_chart
    environment.tests["passed_check"] = headline.has_passed
    environment.globals["run_text"] = run_text
    return environment.get_template("report.html")
