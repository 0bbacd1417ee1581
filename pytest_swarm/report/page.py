"""Writes `report.html`: one file for a session, with the verdict, the counts and the figure of each load."""

from __future__ import annotations

import base64
import dataclasses
import functools
import hashlib
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from jinja2 import Environment, PackageLoader, StrictUndefined

from pytest_swarm.host.writable import write_atomically
from pytest_swarm.report.figure import COLOURS, figure_of, packed
from pytest_swarm.report.model import Drawing, RunSummary, Summary
from pytest_swarm.report.timeline import draw_up
from swarm_loadgen.record import CLASSES

if TYPE_CHECKING:
    from pytest_swarm.analysis.url_findings import WatchRun
    from pytest_swarm.measure.load import LoadRun

FILE_NAME = "report.html"
_FOLDER = Path(__file__).with_name("page")
_SCRIPTS = ("uPlot/uPlot.iife.min.js", "figure.js", "report.js")


@dataclasses.dataclass(frozen=True)
class Chapter:
    """One load on the page."""

    summary: RunSummary
    drawing: Drawing

    @property
    def is_good(self) -> bool:
        """Whether the run proves something and kept its budget. Without one it may have no loss and no duplicate."""
        run = self.summary
        return (
            run.valid and not run.is_unproven and not (run.broken if run.budget else run.lost + run.classes.duplicate)
        )


def write_page(directory: Path, summary: Summary, drawings: Sequence[Drawing]) -> Path:
    """Write `report.html` into the folder and return its path. The drawings are in the order of the summary's runs."""
    chapters = [Chapter(*pair) for pair in zip(summary.runs, drawings, strict=True)]
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / FILE_NAME
    write_atomically(path, render(summary, chapters))
    return path


def draw(run: LoadRun | WatchRun) -> Drawing:
    """Draw the figure of a run."""
    timeline = draw_up(run.ledger, run.operations)
    return Drawing(origin=timeline.origin, figure=packed(figure_of(timeline)))


def render(summary: Summary, chapters: Sequence[Chapter]) -> str:
    """Fill in the page. Texts from the tests, the service and the network are escaped."""
    script = "\n".join((_FOLDER / name).read_text(encoding="utf-8") for name in _SCRIPTS)
    template = _templates().get_template("report.html")
    return template.render(
        summary=summary,
        chapters=chapters,
        classes=CLASSES,
        loads_of=Counter(chapter.summary.test for chapter in chapters),
        colours=COLOURS,
        script=script,
        script_digest=base64.b64encode(hashlib.sha256(script.encode()).digest()).decode(),
    )


@functools.cache
def _templates() -> Environment:
    """One for all pages of a process: to compile a template takes longer than to fill it in."""
    environment = Environment(
        loader=PackageLoader("pytest_swarm.report", "page"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["when"] = _when
    environment.filters["seconds"] = _seconds
    environment.filters["basename"] = lambda path: Path(path).name
    return environment


def _when(moment: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(moment))


def _seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.3f} s"
