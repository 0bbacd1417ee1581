"""Reports to GitHub Actions: a step summary in Markdown, and annotations for failures and for marked lines."""

from __future__ import annotations

import html
import itertools
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.analysis.baseline import Comparison
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.scenario_names import run_title
from pytest_swarm.report import run_text
from pytest_swarm.report.headline import (
    Headline,
    has_failed,
    has_passed,
    headline,
    is_failure,
    is_good,
    result_word,
    shown_conclusion,
    unexplained_failures,
)
from pytest_swarm.report.model import RunSummary, Summary
from pytest_swarm.report.terminal import stand_in_footnote
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.verdict.model import Conclusion, Problem, Word
from pytest_swarm.verdict.sections import Position, ReportSection
from pytest_swarm.verdict.text import unabridged
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    from pytest_swarm.measure.result import Result

# GitHub rejects a step summary of 1 MiB or more, and shows at most 10 errors per step.
SUMMARY_BYTES_MAX = 1024 * 1024 - 1
ANNOTATIONS_MAX = 10
_TRUNCATED = "\n\n... truncated at GitHub's size limit.\n"
_MARKUP = re.compile(r"[\\`*~|]|(?<=\])\(|:(?=//)|(?<=www)\.|(?<!\w)_|_(?!\w)")
"""Characters that Markdown would turn into a link, an image, a column or emphasis."""


def step_summary(
    summary: Summary, comparison: Comparison | None, note: str = "", sections: Sequence[Sequence[ReportSection]] = ()
) -> str:
    """Return the result, the failures, a table and the baseline comparison. The other runs' verdicts come last."""
    from tabulate import tabulate

    runs = summary.runs
    lines = _heading(headline(summary))
    if comparison is not None and comparison.regressions:
        lines += [*(f"- **{_cell(message)}**" for message in comparison.regressions), ""]
    for finding in summary.search_findings or ():
        introduction = f"In {', '.join(finding.histories)}; {finding.shrinking}:"
        body = [_cell(introduction), "", *_preformatted(finding.printed_test.splitlines())]
        lines += _details(f"❌ {finding.search}: {finding.title} ({finding.cause})", body, is_open=True)
    for failure in unexplained_failures(summary):
        title = f"❌ {failure.test}: {failure.heading}"
        lines += _details(title, _preformatted([*failure.commits, *failure.error.splitlines()]), is_open=True)
    folded: list[str] = []
    for run, own in itertools.zip_longest(runs, sections):
        is_open = len(runs) == 1 or is_failure(run)
        target = lines if is_open else folded
        changes = [line for section in own or () if section.position is Position.CHANGES for line in _section(section)]
        target += _details(run_title(f"{run.scenario} {run.load}"), [*_verdict(run), *changes], is_open=is_open)
    for check in summary.shutdowns or ():
        explanation = _preformatted(check.result.explain().splitlines())
        lines += _details(f"{check.test} check_shutdown", explanation, is_open=not has_passed(check))
    for observed in summary.without_load or ():
        facts = _preformatted(observed.result.facts())
        lines += _details(f"{observed.test} without a load", facts, is_open=observed.test_failed)
    if runs:
        rows = [_row(run) for run in runs]
        lines += ["### Requests lost", "", tabulate(rows, headers="keys", tablefmt="github", disable_numparse=True), ""]
    lines += [f"{footnote}\n" for footnote in stand_in_footnote(runs)]
    if comparison is not None:
        lines += [
            f"### Compared with baseline {_cell(comparison.baseline)}",
            "",
            *([f"Note: {_cell(note)}.", ""] if note else []),
        ]
        if comparison.rows:
            cells = [{name: _cell(text) for name, text in row.cells().items()} for row in comparison.rows]
            lines += [tabulate(cells, headers="keys", tablefmt="github", disable_numparse=True), ""]
    return "\n".join([*lines, *folded]) + "\n"


def early_summary(conclusion: Conclusion, problems: Sequence[Problem]) -> str:
    """Return the verdict of a command that ended before it had a run."""
    heading = _heading(Headline(conclusion.result, conclusion.subject, conclusion.result is Word.PASSED))
    return "\n".join([*heading, *_preformatted(unabridged(conclusion, problems)), ""])


def _heading(result: Headline) -> list[str]:
    symbol = _symbol(is_failure=result.is_failure, is_good=result.is_good)
    return [f"## {symbol} {_cell(f'{result.word.upper()} {result.text}')}", ""]


def _verdict(run: RunSummary) -> list[str]:
    conclusion = shown_conclusion(run, run.concluded)
    lines = _preformatted(unabridged(conclusion, run.problems, result_word(run)))
    if conclusion.override_text:
        lines += [_cell(run_text.HOW_TO_TRY.format(name=conclusion.override_name)), ""]
        lines += _preformatted(conclusion.override_text.splitlines())
    return lines


def _section(section: ReportSection) -> list[str]:
    """Return its title, sentences and listings. An excerpt becomes annotations, and the rest is only on the page."""
    lines = [line for text in (section.title, *section.sentences) if text for line in (_cell(text), "")]
    if section.listings:
        titles = "".join(f"<th>{_escaped(one_line(listing.title))}</th>" for listing in section.listings)
        cells = "".join(f'<td valign="top">{"<br>".join(map(_code, each.items))}</td>' for each in section.listings)
        lines += [f"<table><tr>{titles}</tr><tr>{cells}</tr></table>", ""]
    return lines


def _details(title: str, body: Iterable[str], *, is_open: bool) -> list[str]:
    start = "<details open>" if is_open else "<details>"
    return [f"{start}<summary>{_escaped(one_line(title))}</summary>", "", *body, "</details>", ""]


def _preformatted(lines: Iterable[str]) -> list[str]:
    return ["<pre>", *map(_escaped, lines), "</pre>", ""]


def _code(text: str) -> str:
    """An empty line would end the block of HTML, and Markdown would resume."""
    return f"<code>{_escaped(one_line(text))}</code>"


def append_summary(path: Path, text: str) -> None:
    """Append text to the step summary, truncated so that the file stays within GitHub's limit."""
    room = SUMMARY_BYTES_MAX - (path.stat().st_size if path.exists() else 0)
    content = text.encode()
    if len(content) > room:
        content = content[: max(0, room - len(_TRUNCATED))].rpartition(b"\n")[0] + _TRUNCATED.encode()
    if len(content) <= room:
        with path.open("ab") as file:
            file.write(content)


def failure_annotations(summary: Summary, of_runs: Sequence[str], comparison: Comparison | None) -> list[str]:
    """Return an annotation for each failure of the session. `of_runs` has each run's `run_annotation`."""
    unexplained = {failure.test for failure in unexplained_failures(summary)}
    annotated = set()
    lines = []
    for run, annotation in zip(summary.runs, of_runs, strict=True):
        if annotation and has_failed(run) and run.test not in unexplained:
            annotated.add(run.test)
            lines.append(annotation)
            lines += [line for line in map(_origin_annotation, run.problems) if line and line not in lines]
    for failure in summary.failed_tests or ():
        if failure.test not in annotated:
            lines.append(
                _error_command(failure.file, failure.line, failure.heading, f"{failure.test}: {failure.error}")
            )
    for message in comparison.regressions if comparison else ():
        lines.append(_error_command("", 0, "regression", message))
    return lines


def _origin_annotation(problem: Problem) -> str:
    """Mark the line of a traceback, if the new version has it."""
    if not problem.origin or problem.origin.is_old or problem.is_allowed:
        return ""
    evidence = [each.text for each in problem.evidence if each.label in ("fails", "log", "details", "at")]
    message = "\n".join([*evidence, *problem.origin.hunk])
    return _error_command(problem.origin.path, problem.origin.line, problem.title, message)


def error_commands(annotations: Sequence[str]) -> list[str]:
    """Limit the annotations to the number that GitHub shows; the last one then counts the omitted ones."""
    lines = list(annotations[:ANNOTATIONS_MAX])
    if len(annotations) > ANNOTATIONS_MAX:
        rest = len(annotations) - ANNOTATIONS_MAX + 1
        lines[-1] = f"::error title=swarm::{rest} more loads or tests failed: see the summary of this step"
    return lines


def line_annotations(sections: Sequence[Sequence[ReportSection]]) -> list[str]:
    """Return a notice for each of the first few stretches of bad lines that no run has found good."""
    excerpts = [section.excerpt for of_run in sections for section in of_run if section.excerpt]
    good = {(each.bad_label, each.path, line.number) for each in excerpts for line in each.lines if line.is_good}
    notices = []
    for excerpt in excerpts:
        numbers = [line.number for line in excerpt.lines if line.sign == " " or line.is_good is not None]
        bad = {line.number for line in excerpt.lines if line.is_good is False}
        bad = {number for number in bad if (excerpt.bad_label, excerpt.path, number) not in good}
        for is_bad, group in itertools.groupby(numbers, bad.__contains__):
            stretch = list(group)
            where = f"file={_property(excerpt.path)},line={stretch[0]},endLine={stretch[-1]}"
            if is_bad:
                notices.append(f"::notice {where},title={_property(excerpt.bad_label)}::{_data(excerpt.advice)}")
    return list(dict.fromkeys(notices))[:ANNOTATIONS_MAX]


def run_annotation(run: Result) -> str:
    """Return the annotation of a run that is invalid or over budget, located at its test; "" for any other run."""
    path, line = run.config.location
    violations = run.messages(Severity.INVALID)
    if not (violations or run.broken):
        return ""
    title = "invalid load" if violations else "loss budget broken"
    causes = "; ".join(violations or map(str, run.broken))
    message = f"{run.config.scenario} {run.config.name}: {causes}\n{run.explain()}"
    return _error_command(path, line, title, message)


def _error_command(path: str, line: int, title: str, message: str) -> str:
    where = f"file={_property(path)},line={line}," if path else ""  # a command-line run has no test location
    return f"::error {where}title={_property(title)}::{_data(message)}"


def _row(run: RunSummary) -> dict[str, str]:
    return {
        "": _symbol(is_failure=is_failure(run), is_good=is_good(run)),
        "test": _cell(run_title(f"{run.scenario} {run.load}")),
        **run_text.request_figures(run),
        "steps": _cell(", ".join(f"{name} {duration}" for name, duration in run_text.durations(run))),
        "verdict": _cell(run.verdict),
    }


def _symbol(*, is_failure: bool, is_good: bool) -> str:
    if is_failure:
        return "❌"
    return "✅" if is_good else "⚠️"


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
