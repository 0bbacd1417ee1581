"""Lays a verdict out as lines of at most 100 columns. Only a path or a line of configuration may be longer. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence

from pytest_swarm.runtime.styles import Style, Styled
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Word
from pytest_swarm.verdict.wording import counted

WIDTH = 100
PASS_LINES = 5
_PROBLEMS_SHOWN = 5
_EVIDENCE_LINES = 7
"""With these, the first problem and its fix are in the first twelve lines."""
_FOOTER_ITEMS = 3
_LABEL_WIDTH = 9
_INDENT = "   "
_TEXT_WIDTH = WIDTH - len(_INDENT) - _LABEL_WIDTH
_CUT = "..."
_STYLES = {Word.PASSED: Style.GOOD, Word.FAILED: Style.BAD}


def brief(conclusion: Conclusion, problems: Sequence[Problem], report: str = "", logs: str = "") -> list[Styled]:
    """Return the verdict of a command, without its warnings. What does not fit is counted, and is in the report."""
    head, totals = header(conclusion, len(warnings(conclusion, problems, is_wrapped=False))), _wrap(conclusion.totals)
    notes = [_paragraph(each, "note: ") for each in conclusion.notes]
    facts = [_paragraph(each) for each in conclusion.facts]
    if conclusion.result is Word.PASSED:
        # The first note is the main limit of the result, so it always has a line.
        room = PASS_LINES - len(head) - bool(report)
        totals = _wrap(conclusion.totals, most=max(1, room - 1))
        notes[:1] = [_paragraph(each, "note: ", most=max(1, room - len(totals))) for each in conclusion.notes[:1]]
        # Only a watched deploy has no safety, and there the latency matters more than a second limit.
        wanted = [*notes, *facts] if conclusion.safety else [*notes[:1], *facts, *notes[1:]]
        shown, body = _fitting(wanted, room - len(totals)), []
    else:
        shown = [*facts[:_FOOTER_ITEMS], *notes[:_FOOTER_ITEMS]]
        failing = [each for each in problems if not each.is_allowed]
        body = [*problem_lines(failing[:_PROBLEMS_SHOWN], is_cut=bool(report)), Styled("")]
        if rest := len(failing[_PROBLEMS_SHOWN:]):
            body += [Styled(f"... and {counted(rest, 'more problem')}"), Styled("")]
    footer = [line for each in (*facts, *notes) if each in shown for line in each]
    omitted = sum(each not in shown for each in notes)
    where = [f"Report: {report}" + (f" ({counted(omitted, 'more note')})" if omitted else "")] if report else []
    where += [f"Logs: {logs}"] if logs and conclusion.result is not Word.PASSED else []
    lines = [*head, *body, *map(Styled, totals), *footer, *map(Styled, where)]
    return lines[:-1] if not lines[-1].text else lines


def quiet(conclusion: Conclusion) -> list[Styled]:
    """Return the verdict of a quiet command that has passed."""
    return [*header(conclusion), *map(Styled, _wrap(conclusion.totals))]


def explanation(conclusion: Conclusion, problems: Sequence[Problem], details: Iterable[str]) -> str:
    """Return the whole verdict of a test's run. The test decides whether that has passed."""
    word = f"{conclusion.result} run: " if conclusion.result in (Word.INVALID, Word.UNPROVEN) else ""
    subject = f" ({conclusion.subject})" if conclusion.subject else ""
    lines = list(map(Styled, _wrap(f"{word}{conclusion.totals.removesuffix('.')}{subject}")))
    lines += [*problem_lines(problems, is_cut=False), Styled("")] if problems else []
    lines += [*footnotes(conclusion), *(line for each in details for line in _paragraph(each))]
    return "\n".join(each.text for each in lines)


def footnotes(conclusion: Conclusion) -> list[Styled]:
    """Return all warnings, facts and notes."""
    notes = [line for each in conclusion.notes for line in _paragraph(each, "note: ")]
    return [*warnings(conclusion, ()), *(line for each in conclusion.facts for line in _paragraph(each)), *notes]


def header(conclusion: Conclusion, warning_count: int = 0) -> list[Styled]:
    word = conclusion.result.upper()
    answers = [f"{step}: {safety}" for step, safety in conclusion.safety.items()]
    tail = "    ".join([*answers, *([f"({counted(warning_count, 'warning')} above)"] if warning_count else [])])
    style, room = _STYLES.get(conclusion.result, Style.WARNING), WIDTH - len(word) - 2
    if len(text := f"{conclusion.subject}    {tail}".strip()) <= room:
        return [Styled(f"{word}  {text}".rstrip(), style, len(word))]
    # The end of an image's name, its tag, says most.
    subject = " ".join(_shortened(each, room // 2 - 2) for each in conclusion.subject.split(" "))
    first = Styled(f"{word}  {_shortened(subject, room)}", style, len(word))
    return [first, Styled(f"{'':{len(word)}}  {tail}")] if tail else [first]


def warnings(conclusion: Conclusion, problems: Iterable[Problem], *, is_wrapped: bool = True) -> list[Styled]:
    """Return the warnings, beginning with the problems that the budget allows."""
    texts = [*(f"allowed by the budget: {each.heading}" for each in problems if each.is_allowed), *conclusion.warnings]
    return [line for each in texts for line in _paragraph(each, "warning: ", most=None if is_wrapped else 1)]


def problem_lines(problems: Iterable[Problem], *, is_cut: bool) -> Iterator[Styled]:
    for number, problem in enumerate(problems, 1):
        yield Styled("")
        first, *others = _wrap(problem.heading, WIDTH - len(_INDENT))
        for text in (f"{number}. {first}", *(f"{_INDENT}{each}" for each in others)):
            yield Styled(text, Style.TITLE, len(text))
        for each, most in _allotted(problem) if is_cut else ((each, None) for each in problem.evidence):
            yield from _labelled(each.label, _evidence_lines(each, most), Style.LABEL)
        config = [f"  {line}" for line in problem.config.splitlines()]
        yield from _labelled("fix", [*_wrap(problem.fix, _TEXT_WIDTH), *config], Style.GOOD)


def _allotted(problem: Problem) -> list[tuple[Evidence, int]]:
    """Share the lines: the exception's, one for the first evidence of each other label, and the rest in order."""
    first, others = problem.first_and_other_evidence()
    first.sort(key=lambda each: each.label != "log")
    long = [each for each in first if len(each.text) > _TEXT_WIDTH and each.label != "requests"]
    others = [each for each in others if each.label not in ("requests", "test", "when")]
    claims = [*first[:1], *long[:1], *first[1:], *others, *long[1:]][:_EVIDENCE_LINES]
    return [(each, claims.count(each)) for each in problem.evidence if each in claims]


def _evidence_lines(evidence: Evidence, most: int | None) -> list[str]:
    if evidence.label == "requests" and most and len(evidence.text) > _TEXT_WIDTH:
        # The last requests are the closest to the failure.
        tail = evidence.text[len(_CUT) + 1 - _TEXT_WIDTH :]
        return [f"{_CUT} {tail.partition('; ')[2] or tail}"]
    return _wrap(evidence.text, _TEXT_WIDTH, most)


def _labelled(label: str, lines: Iterable[str], style: Style) -> Iterator[Styled]:
    for index, line in enumerate(lines):
        margin = f"{_INDENT}{'' if index else label:{_LABEL_WIDTH}}"
        yield Styled(f"{margin}{line}", style, 0 if index else len(_INDENT + label))


def _paragraph(text: str, label: str = "", most: int | None = None) -> list[Styled]:
    first, *others = _wrap(f"{label}{text}", most=most, hanging="  ") or [""]
    style = Style.WARNING if label.startswith("warning") else Style.LABEL
    return [Styled(first, style, len(label.rstrip())), *map(Styled, others)]


def _fitting(paragraphs: Iterable[list[Styled]], room: int) -> list[list[Styled]]:
    shown = []
    for each in paragraphs:
        if len(each) <= room:
            shown.append(each)
            room -= len(each)
    return shown


def _wrap(text: str, width: int = WIDTH, most: int | None = None, hanging: str = "") -> list[str]:
    lines = textwrap.wrap(" ".join(text.split()), width, subsequent_indent=hanging, break_on_hyphens=False)
    if most is None or len(lines) <= most:
        return lines
    last = f"{lines[most - 1]} {lines[most].lstrip()}"
    return [*lines[: most - 1], last[: width - len(_CUT)] + _CUT]


def _shortened(text: str, width: int) -> str:
    keep = (width - len(_CUT)) // 2
    return text if len(text) <= width else f"{text[:keep]}{_CUT}{text[-keep:]}"
