"""Reports to GitHub Actions: a step summary in Markdown, and an annotation for each failed run."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.baseline import Comparison
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.report.model import RunSummary
from pytest_swarm.report.terminal import stand_in_footnote
from pytest_swarm.verdict.text import brief, warnings
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    from pytest_swarm.measure.result import Result

# GitHub rejects a step summary of 1 MiB or more, and shows at most 10 errors per step.
SUMMARY_BYTES_MAX = 1024 * 1024 - 1
ANNOTATIONS_MAX = 10
_TRUNCATED = "\n\n... truncated at GitHub's size limit.\n"
_MARKUP = re.compile(r"[\\`*~|]|(?<=\])\(|:(?=//)|(?<=www)\.|(?<!\w)_|_(?!\w)")
"""Characters that Markdown would turn into a link, an image, a column or emphasis."""


def step_summary(runs: Sequence[RunSummary], comparison: Comparison | None, baseline: str = "", note: str = "") -> str:
    """Return the verdicts of the failed runs or of the only one, a table, and the baseline comparison."""
    from tabulate import tabulate

    lines = []
    explained = runs if len(runs) == 1 else filter(_has_failed, runs)
    for run in explained:
        shown = [*brief(run.concluded, run.problems), *warnings(run.concluded, run.problems)]
        lines += [f"<details open><summary>{_escaped(run.scenario)}</summary>", ""]
        lines += ["<pre>", *(_escaped(line.text) for line in shown), "</pre>", "</details>", ""]
    lines += ["### Requests lost", "", tabulate([_row(run) for run in runs], headers="keys", tablefmt="github"), ""]
    lines += [f"{footnote}\n" for footnote in stand_in_footnote(runs)]
    if comparison is not None:
        lines += [f"### Compared with baseline {baseline}", "", *([f"Note: {_cell(note)}.", ""] if note else [])]
        if comparison.rows:
            cells = [{name: _cell(text) for name, text in row.cells().items()} for row in comparison.rows]
            lines += [tabulate(cells, headers="keys", tablefmt="github", disable_numparse=True), ""]
        lines += [f"- **{_cell(message)}**" for message in comparison.regressions]
    return "\n".join(lines) + "\n"


def early_summary(lines: Iterable[str]) -> str:
    """Return the verdict of a command that ended before it had a run."""
    return "\n".join(["<pre>", *map(_escaped, lines), "</pre>", "", ""])


def append_summary(path: Path, text: str) -> None:
    """Append text to the step summary, truncated so that the file stays within GitHub's limit."""
    room = SUMMARY_BYTES_MAX - (path.stat().st_size if path.exists() else 0)
    content = text.encode()
    if len(content) > room:
        content = content[: max(0, room - len(_TRUNCATED))].rpartition(b"\n")[0] + _TRUNCATED.encode()
    if len(content) <= room:
        with path.open("ab") as file:
            file.write(content)


def annotations_of(runs: Iterable[Result]) -> list[str]:
    """Return an annotation for each run that was invalid or over budget, located at its test."""
    return [_annotation(run) for run in runs if run.messages(Severity.INVALID) or run.broken]


def error_commands(annotations: Sequence[str]) -> list[str]:
    """Limit the annotations to the number that GitHub shows; the last one then counts the omitted ones."""
    lines = list(annotations[:ANNOTATIONS_MAX])
    if len(annotations) > ANNOTATIONS_MAX:
        rest = len(annotations) - ANNOTATIONS_MAX + 1
        lines[-1] = f"::error title=swarm::{rest} more loads were invalid or over budget: see the summary of this step"
    return lines


def _annotation(run: Result) -> str:
    path, line = run.config.location
    violations = run.messages(Severity.INVALID)
    title = "invalid load" if violations else "loss budget broken"
    causes = "; ".join(violations or map(str, run.broken))
    message = f"{run.config.scenario} {run.config.name}: {causes}\n{run.explain()}"
    where = f"file={_property(path)},line={line}," if path else ""  # a command-line run has no test location
    return f"::error {where}title={_property(title)}::{_data(message)}"


def _row(run: RunSummary) -> dict[str, Any]:
    return {
        "": _symbol(run),
        "test": _cell(f"{run.scenario} {run.load}"),
        "sent": run.sent,
        "lost": run.lost,
        "duplicates": run.classes.duplicate,
        "downtime": f"{run.longest_gap_seconds:.3f} s",
        "p99": "-" if run.p99_seconds is None else f"{run.p99_seconds:.3f} s",
        "update": f"{run.operations_seconds:.3f} s",
        "verdict": _cell(run.verdict),
    }


def _symbol(run: RunSummary) -> str:
    if _has_failed(run) and not run.expected:
        return "❌"
    return "⚠️" if run.is_unproven else "✅"


def _has_failed(run: RunSummary) -> bool:
    return bool(run.has_change_failed or run.violations or run.broken)


def _cell(text: str) -> str:
    """Escape text for Markdown: a test's parameters may contain anything."""
    return _MARKUP.sub(r"\\\g<0>", _escaped(" ".join(text.split())))


def _escaped(text: str) -> str:
    """Escape text for HTML. A code fence would not be safe, because a service's response could close it."""
    return html.escape(printable(text), quote=False)


def _data(text: str) -> str:
    return printable(text).replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _property(text: str) -> str:
    return _data(text).replace(":", "%3A").replace(",", "%2C")
