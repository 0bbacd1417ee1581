"""Lays a verdict out as lines of at most 100 columns. Only paths, configuration and "not tested" are longer. Pure."""

from __future__ import annotations

import itertools
import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence

from msgspec import structs

from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.styles import Style, Styled
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Word
from swarm_loadgen.masking import without_runner_commands

WIDTH = 100
PASS_LINES = 5
TEST_PASS_LINES = 8
_PROBLEMS_SHOWN = 5
_FIRST_LINES = 12
"""The first problem and its fix are within these."""
_MIN_EVIDENCE_LINES = 4
_NOTES_SHOWN = 3
_ACCEPT_SHOWN = 3
_HOW_TO_ACCEPT = "Add with a reason to swarm-rollout.toml, or to [tool.swarm-rollout] in pyproject.toml:"
_LABEL_WIDTH = 9
_INDENT = "   "
_TEXT_WIDTH = WIDTH - len(_INDENT) - _LABEL_WIDTH
_CUT = "..."
_PATH = re.compile(r"(?<!\S)/\S{80,}")
_STYLES: dict[str, Style] = {Word.PASSED: Style.GOOD, Word.FAILED: Style.BAD}


def brief(conclusion: Conclusion, problems: Sequence[Problem], report: str = "", logs: str = "") -> list[Styled]:
    """Return the verdict of a command, without its warnings. What does not fit is counted, and is in the report."""
    head = header(conclusion, len(_warning_texts(conclusion, problems)))
    if conclusion.result is Word.PASSED:
        report_lines = 1 if report else 0
        body, omitted = _of_a_pass(conclusion, PASS_LINES - len(head) - report_lines)
    else:
        failing = [problem for problem in problems if not problem.is_allowed]
        body, omitted = _of_a_failure(conclusion, failing, bool(report), _FIRST_LINES - len(head))
    where = []
    if report:
        where.append(f"Report: {report} ({counted(omitted, 'more note')})" if omitted else f"Report: {report}")
    if logs and conclusion.result is not Word.PASSED:
        where.append(f"Logs: {logs}")
    lines = [*head, *body, *_acceptance(conclusion), *map(Styled, where)]
    return lines if lines[-1].text else lines[:-1]


def _acceptance(conclusion: Conclusion) -> list[Styled]:
    """These lines are never omitted: a pass depends on them."""
    return [line for text in conclusion.acceptance for line in _paragraph(text)]


def _of_a_pass(conclusion: Conclusion, room: int) -> tuple[list[Styled], int]:
    """Return the lines, and how many facts and notes they omit. The first note is the main limit: it always shows."""
    code = _wrap(conclusion.changed_code or "", most=1)
    totals = [*_wrap(conclusion.totals, most=max(1, room - 1 - len(code))), *code]
    room -= len(totals)
    first = [line for note in conclusion.notes[:1] for line in _paragraph(note, "note: ", most=max(1, room))]
    room -= len(first)
    facts = list(conclusion.facts)
    notes = list(conclusion.notes[1:])
    fact_lines: list[Styled] = []
    note_lines: list[Styled] = []
    # The limits of a release matter more than its durations. Those of a watched deploy are the same in every run.
    by_priority = (notes, facts) if conclusion.safety else (facts, notes)
    for items in by_priority:
        while items and room > len(fact_lines) + len(note_lines):
            if items is facts:
                fact_lines += _paragraph(_take_line(facts), most=1)
            else:
                note_lines += _paragraph(notes.pop(0), "note: ", most=room - len(fact_lines) - len(note_lines))
    return [*map(Styled, totals), *fact_lines, *first, *note_lines], len(facts) + len(notes)


def _take_line(items: list[str], separator: str = "; ", width: int = WIDTH) -> str:
    """Remove the first item, and the following ones that fit into its line."""
    line = items.pop(0)
    while items and len(joined := f"{line}{separator}{items[0]}") <= width:
        line = joined
        del items[0]
    return line


def _of_a_failure(
    conclusion: Conclusion, problems: Sequence[Problem], is_cut: bool, room: int
) -> tuple[list[Styled], int]:
    lines = [*problem_lines(problems[:_PROBLEMS_SHOWN], is_cut=is_cut, room=room), Styled("")]
    if rest := len(problems[_PROBLEMS_SHOWN:]):
        lines += [Styled(f"... and {counted(rest, 'more problem')}"), Styled("")]
    lines += _override(conclusion)
    lines += _totals(conclusion)
    lines += [line for fact in conclusion.facts for line in _paragraph(fact)]
    lines += [line for note in conclusion.notes[:_NOTES_SHOWN] for line in _paragraph(note, "note: ")]
    return lines, len(conclusion.notes[_NOTES_SHOWN:])


def _totals(conclusion: Conclusion) -> list[Styled]:
    return list(map(Styled, [*_wrap(conclusion.totals), *_wrap(conclusion.changed_code or "", hanging="  ")]))


def _override(conclusion: Conclusion) -> list[Styled]:
    return [*map(Styled, conclusion.override.splitlines()), Styled("")] if conclusion.override else []


def quiet(conclusion: Conclusion) -> list[Styled]:
    """Return the verdict of a quiet command that has passed."""
    return [*header(conclusion), *_totals(conclusion)]


def of_a_test(
    word: str, conclusion: Conclusion, limits: Sequence[str], problems: Sequence[Problem], untested: Sequence[str]
) -> list[str]:
    """Return a run's verdict for pytest's summary. It begins with `word`; `limits` are the exceeded ones."""
    lines = [*header(conclusion, word=word), *_totals(conclusion)]
    lines += [line for limit in limits for line in _paragraph(limit, "over budget: ")]
    lines += problem_lines(problems, is_cut=True)
    lines += [*footnotes(_with_joined_facts(conclusion)), *_left_out(untested)]
    return [line.text for line in lines if line.text]


def of_a_passed_test(conclusion: Conclusion, problems: Sequence[Problem], untested: Sequence[str]) -> list[str]:
    """Return a pass without -v, in `TEST_PASS_LINES` besides its warnings. Its facts give way first."""
    head = header(conclusion)
    head += map(
        Styled, [*_wrap(conclusion.totals, most=3), *_wrap(conclusion.changed_code or "", most=2, hanging="  ")]
    )
    shown = structs.replace(conclusion, warnings=(), acceptance=())
    while True:
        omitted = len(conclusion.facts) + len(conclusion.notes) - len(shown.facts) - len(shown.notes)
        rest = [*footnotes(_with_joined_facts(shown)), *_left_out(untested, omitted, most=1)]
        if len(head) + len(rest) <= TEST_PASS_LINES or not (shown.facts or shown.notes):
            break
        shown = structs.replace(shown, facts=shown.facts[:-1], notes=shown.notes if shown.facts else shown.notes[:-1])
    return [line.text for line in (*head, *warnings(conclusion, problems), *_acceptance(conclusion), *rest)]


def _with_joined_facts(conclusion: Conclusion) -> Conclusion:
    facts = list(conclusion.facts)
    joined = []
    while facts:
        joined.append(_take_line(facts))
    return structs.replace(conclusion, facts=tuple(joined))


def _left_out(untested: Sequence[str], omitted: int = 0, most: int | None = None) -> list[Styled]:
    more = counted(omitted, "more note") if omitted else ""
    if not untested:
        return [Styled(f"-v shows {more}.")] if more else []
    return _paragraph(f"{', '.join(untested)} (see -v{more and ' for '}{more})", "not tested: ", most)


def explanation(first_line: str, conclusion: Conclusion, problems: Sequence[Problem], details: Iterable[str]) -> str:
    """Return the whole verdict of a test's run. The first line is not wrapped: tests match it in an exception."""
    lines = [*problem_lines(problems, is_cut=False), Styled("")] if problems else []
    lines += _override(conclusion)
    lines += [*footnotes(conclusion), *(line for detail in details for line in _paragraph(detail))]
    return "\n".join([first_line, *(line.text for line in lines)]).rstrip()


def unabridged(conclusion: Conclusion, problems: Sequence[Problem], word: str = "") -> list[str]:
    """Return the whole verdict for a report. The override is left to the caller, whose reader may lack its path."""
    safety = [f"{step}: {value}" for step, value in conclusion.safety.items()]
    first = "    ".join([f"{(word or conclusion.result).upper()}  {conclusion.subject}".rstrip(), *safety])
    failing = [problem for problem in problems if not problem.is_allowed]
    lines = [*map(Styled, [first, *conclusion.commits]), *_totals(conclusion)]
    if failing:
        lines += [*problem_lines(failing, is_cut=False), Styled("")]
    lines += warnings(structs.replace(conclusion, warnings=()), problems)
    lines += footnotes(conclusion)
    return "\n".join(line.text for line in lines).rstrip().splitlines()


def footnotes(conclusion: Conclusion) -> list[Styled]:
    """Return all warnings, facts and notes."""
    notes = [line for note in conclusion.notes for line in _paragraph(note, "note: ")]
    facts = [line for fact in conclusion.facts for line in _paragraph(fact)]
    return [*warnings(conclusion, ()), *facts, *notes, *_acceptance(conclusion)]


def header(conclusion: Conclusion, warning_count: int = 0, word: str = "") -> list[Styled]:
    """Return the first line of a verdict. `word` replaces the run's own result."""
    word = (word or conclusion.result).upper()
    remarks = [f"{step}: {value}" for step, value in conclusion.safety.items()]
    if warning_count:
        remarks.append(f"({counted(warning_count, 'warning')} above)")
    tail = "    ".join(remarks)
    style = _STYLES.get(word.lower(), Style.WARNING)
    room = WIDTH - len(word) - 2
    if len(text := f"{conclusion.subject}    {tail}".strip()) <= room:
        return [Styled(f"{word}  {text}".rstrip(), style, len(word))]
    # The end of an image's name, its tag, says most.
    subject = " ".join(_shortened(part, room // 2 - 2) for part in conclusion.subject.split(" "))
    first = Styled(f"{word}  {_shortened(subject, room)}", style, len(word))
    return [first, Styled(f"{'':{len(word)}}  {tail}")] if tail else [first]


def warnings(conclusion: Conclusion, problems: Iterable[Problem]) -> list[Styled]:
    """Return the warnings, beginning with the problems that the budget allows."""
    lines = []
    for text, config in map(split_config, _warning_texts(conclusion, problems)):
        lines += _paragraph(text, "warning: ")
        lines += [Styled(f"    {line}") for line in config.splitlines()]
    return lines


def with_config(text: str, config: str) -> str:
    """Return a warning with lines to paste, which are never wrapped. The first is a comment that says where."""
    return f"{text}\n\n{config}" if config else text


def split_config(warning: str) -> tuple[str, str]:
    """Return the arguments of `with_config`."""
    text, separator, rest = warning.partition("\n\n# ")
    return text, f"{separator.lstrip()}{rest}"


def _warning_texts(conclusion: Conclusion, problems: Iterable[Problem]) -> list[str]:
    return [
        *(f"allowed by the budget: {problem.heading}" for problem in problems if problem.is_allowed),
        *conclusion.warnings,
    ]


def problem_lines(problems: Iterable[Problem], *, is_cut: bool, room: int = _FIRST_LINES) -> Iterator[Styled]:
    """If `is_cut`, the evidence is shortened, so that each problem and its fix take about `room` lines."""
    for number, problem in enumerate(problems, 1):
        yield Styled("")
        first, *others = _wrap(problem.heading, WIDTH - len(_INDENT)) or [""]
        for text in (f"{number}. {first}", *(f"{_INDENT}{other}" for other in others)):
            yield Styled(text, Style.TITLE, len(text))
        fix = _wrap(problem.fix, _TEXT_WIDTH)
        left = max(_MIN_EVIDENCE_LINES, room - 2 - len(others) - len(fix))
        shown = _allotted(problem, left) if is_cut else [(evidence, None) for evidence in problem.evidence]
        for label, same in itertools.groupby(shown, key=lambda pair: pair[0].label):
            yield from _labelled(label, [line for pair in same for line in _evidence_lines(*pair)], Style.LABEL)
        config = [f"  {line}" for line in problem.config.splitlines()]
        yield from _labelled("fix", [*fix, *config], Style.GOOD)
        hunk = problem.origin.hunk if problem.origin else ()
        yield from _labelled("diff", (without_runner_commands(line[:_TEXT_WIDTH]) for line in hunk), Style.LABEL)
        if problem.accept:
            yield from _labelled("accept", _accept_lines(problem.accept, is_cut=is_cut), Style.LABEL)
        elif problem.accepted_by:
            yield from _labelled("accept", _budget_lines(problem.accepted_by), Style.LABEL)


def _budget_lines(line: str) -> list[str]:
    """Break a marker or a quoted option after its commas. It can still be pasted."""
    parts = re.findall(r"[^,]+,?", line) if line.endswith((")", "'")) else [line]
    lines = [_take_line(parts, "", _TEXT_WIDTH)]
    while parts:
        lines.append(f"    {_take_line(parts, '', _TEXT_WIDTH - 4).lstrip()}")
    return lines


def _accept_lines(lines: Sequence[str], *, is_cut: bool) -> list[str]:
    omitted = len(lines) - _ACCEPT_SHOWN
    if not is_cut or omitted <= 0:
        return [_HOW_TO_ACCEPT, *lines]
    return [_HOW_TO_ACCEPT, *lines[:_ACCEPT_SHOWN], f"# and {counted(omitted, 'more line')} in the report"]


def _allotted(problem: Problem, lines: int) -> list[tuple[Evidence, int | None]]:
    """Return the evidence that fits into `lines`, each with its number of lines."""
    granted = list(itertools.islice(_line_claims(problem), lines))
    return [(evidence, granted.count(evidence)) for evidence in problem.evidence if evidence in granted]


def _line_claims(problem: Problem) -> Iterator[Evidence]:
    """Yield evidence once for each line that it may take, the most important line first."""
    first, others = problem.first_and_other_evidence()
    first.sort(key=lambda evidence: evidence.label not in ("log", "details", "at"))
    others = [evidence for evidence in others if evidence.label not in ("requests", "test", "when")]
    long = [evidence for evidence in first if len(evidence.text) > _TEXT_WIDTH and evidence.label != "requests"]
    # The main evidence, usually the exception, and a second line for the first long text.
    yield from first[:1]
    yield from long[:1]
    # One line for each other label, and then for further evidence with the same labels.
    yield from first[1:]
    yield from others
    # A second line for the remaining long texts.
    yield from long[1:]
    yield from (evidence for evidence in others if len(evidence.text) > _TEXT_WIDTH)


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
    # A path that is split cannot be copied.
    first, *others = _wrap(f"{label}{text}", most=most, hanging="  ", splits=not _PATH.search(text)) or [""]
    style = Style.WARNING if label.startswith("warning") else Style.LABEL
    return [Styled(first, style, len(label.rstrip())), *map(Styled, others)]


def _wrap(text: str, width: int = WIDTH, most: int | None = None, hanging: str = "", splits: bool = True) -> list[str]:
    lines = textwrap.wrap(
        " ".join(text.split()), width, subsequent_indent=hanging, break_on_hyphens=False, break_long_words=splits
    )
    lines = list(map(without_runner_commands, lines))  # a test may print the verdict itself
    if most is None or len(lines) <= most:
        return lines
    last = f"{lines[most - 1]} {lines[most].lstrip()}"
    return [*lines[: most - 1], last[: width - len(_CUT)] + _CUT]


def _shortened(text: str, width: int) -> str:
    keep = (width - len(_CUT)) // 2
    return text if len(text) <= width else f"{text[:keep]}{_CUT}{text[-keep:]}"
