"""Reports to GitHub Actions: a summary of the step in Markdown, and an annotation at each test that failed."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.baseline import Comparison
from pytest_swarm.analysis.kinds import format_times
from pytest_swarm.report.model import RunSummary
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    from pytest_swarm.analysis.url_findings import WatchRun
    from pytest_swarm.measure.load import LoadRun

# GitHub refuses the summary of a step from 1 MiB on, and shows at most 10 errors of a step.
SUMMARY_BYTES_MAX = 1024 * 1024 - 1
ANNOTATIONS_MAX = 10
_CUT_OFF = "\n\n... cut off: GitHub shows no more of it.\n"
_GROUPS = 10
_MARKS = re.compile(r"[\\`*~|]|(?<=\])\(|:(?=//)|(?<=www)\.|(?<!\w)_|_(?!\w)")
"""What Markdown would make a link, an image, a column or another font of."""


def step_summary(runs: Sequence[RunSummary], comparison: Comparison | None, baseline: str = "") -> str:
    """Write a table of the runs, the losses of the bad ones, and the comparison with a baseline."""
    from tabulate import tabulate

    lines = ["### Requests lost", "", tabulate([_row(run) for run in runs], headers="keys", tablefmt="github"), ""]
    for run in runs:
        if _complaints(run):
            groups = [f"{format_times(group.count)} {group.what}" for group in run.loss_groups or ()]
            told = [*_complaints(run), *groups[:_GROUPS]]
            lines += [f"<details open><summary>{_escaped(run.scenario)}</summary>", ""]
            lines += ["<pre>", *map(_escaped, told), "</pre>", "</details>", ""]
    if comparison is not None:
        lines += [f"### Compared with baseline {baseline}", ""]
        if comparison.rows:
            cells = [{name: _cell(text) for name, text in row.cells().items()} for row in comparison.rows]
            lines += [tabulate(cells, headers="keys", tablefmt="github", disable_numparse=True), ""]
        lines += [f"- **{_cell(sentence)}**" for sentence in comparison.regressions]
    return "\n".join(lines) + "\n"


def append_summary(path: Path, text: str) -> None:
    """Append the text to the step's summary, as far as there is room after what the step has already written."""
    already = path.stat().st_size if path.exists() else 0
    room = SUMMARY_BYTES_MAX - already
    content = text.encode()
    if len(content) > room:
        content = content[: max(0, room - len(_CUT_OFF))].rpartition(b"\n")[0] + _CUT_OFF.encode()
    if len(content) <= room:
        with path.open("ab") as file:
            file.write(content)


def annotations_of(runs: Iterable[LoadRun | WatchRun]) -> list[str]:
    """Return an annotation for each run that was invalid or broke its budget, at the line of its test."""
    return [_annotation(run) for run in runs if run.has_ended and (run.violations or run.broken)]


def error_commands(annotations: Sequence[str]) -> list[str]:
    """Return the annotations that GitHub shows. If there are more, the last one says how many."""
    lines = list(annotations[:ANNOTATIONS_MAX])
    if len(annotations) > ANNOTATIONS_MAX:
        rest = len(annotations) - ANNOTATIONS_MAX + 1
        lines[-1] = f"::error title=swarm::{rest} more loads were invalid or over budget: see the summary of this step"
    return lines


def _annotation(run: LoadRun | WatchRun) -> str:
    path, line = run.location
    title = "invalid load" if run.violations else "loss budget broken"
    causes = "; ".join(run.violations or map(str, run.broken))
    message = f"{run.scenario} {run.name}: {causes}\n{run.explain()}"
    # A command has no line of a test.
    where = f"file={_property(path)},line={line}," if path else ""
    return f"::error {where}title={_property(title)}::{_data(message)}"


def _row(run: RunSummary) -> dict[str, Any]:
    return {
        "": "❌" if _complaints(run) else "⚠️" if run.is_unproven else "✅",
        "scenario": _cell(f"{run.scenario} {run.load}"),
        "sent": run.sent,
        "lost": run.lost,
        "duplicates": run.classes.duplicate,
        "gap s": f"{run.longest_gap_seconds:.3f}",
        "p99 s": "-" if run.p99_seconds is None else f"{run.p99_seconds:.3f}",
        "update s": f"{run.operations_seconds:.3f}",
        "proves": _cell(run.verdict),
    }


def _complaints(run: RunSummary) -> list[str]:
    broken = [f"over budget: {text}" for text in run.broken]
    return [f"invalid: {violation}" for violation in run.violations] + broken


def _cell(text: str) -> str:
    """Write a text into Markdown so that it stays text, whatever a test's parameters are."""
    return _MARKS.sub(r"\\\g<0>", _escaped(" ".join(text.split())))


def _escaped(text: str) -> str:
    """Write a text into HTML. A service's own words are among them: in there, no fence could hold them."""
    return html.escape(printable(text), quote=False)


def _data(text: str) -> str:
    return printable(text).replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _property(text: str) -> str:
    return _data(text).replace(":", "%3A").replace(",", "%2C")
