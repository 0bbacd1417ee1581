"""The outcome of each history, which its report carries to the process that reports, and their summary. Pure."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.runtime.messages import counted

REPORT_ATTRIBUTE = "swarm_history"
_SHOWN = 5


@dataclasses.dataclass(kw_only=True)
class ShrunkTest:
    code: str
    first_steps: int
    steps: int
    attempts: int = 0
    repetitions: int = 0
    failures: int = 0
    """How many of the repetitions failed with the same cause."""
    seconds: float = 0.0
    is_out_of_time: bool = False


@dataclasses.dataclass(kw_only=True)
class HistoryOutcome:
    search: str
    """The test's ID without the history."""
    history: str
    cause: str | None
    """None if the history passed, or if its run was invalid."""
    title: str | None
    has_failed_update: bool
    not_taken: list[str]
    shrunk: ShrunkTest | None = None


def summary_lines(reports: Iterable[tuple[bool, Mapping[str, Any]]]) -> Iterator[str]:
    """Yield the lines for each search, from whether each history failed, and its outcome as plain data."""
    searches = defaultdict(list)
    for has_failed, data in reports:
        outcome = HistoryOutcome(**{**data, "shrunk": data["shrunk"] and ShrunkTest(**data["shrunk"])})
        searches[outcome.search].append((has_failed, outcome))
    for search, results in searches.items():
        failed = [outcome for has_failed, outcome in results if has_failed]
        passed = [outcome for has_failed, outcome in results if not has_failed]
        yield f"{search}: {len(failed)} of {len(results)} {'history' if len(results) == 1 else 'histories'} failed"
        if unfinished := [outcome for outcome in passed if outcome.has_failed_update]:
            yield f"  passed, although the swarm paused the update or rolled it back: {_names(unfinished)}"
        if invalid := [outcome for outcome in failed if outcome.cause is None]:
            yield f"  invalid or unproven, and not shrunk: {_names(invalid)}"
        for _, outcome in results:
            yield from (f"  not taken in {outcome.history}: {step}" for step in outcome.not_taken)
        for cause in dict.fromkeys(outcome.cause for outcome in failed if outcome.cause):
            yield from _finding([outcome for outcome in failed if outcome.cause == cause])


def _finding(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    """Each worker of pytest-xdist shrinks a cause once, so there may be several results."""
    yield ""
    yield f"{outcomes[0].title} ({outcomes[0].cause})"
    yield f"  in {_names(outcomes)}"
    results = [outcome.shrunk for outcome in outcomes if outcome.shrunk]
    if not results:
        return
    best = min(results, key=lambda result: (not result.failures, result.steps))
    yield f"  {_effort(best)}; {_repeatability(best)}:"
    yield ""
    yield from best.code.splitlines()
    yield ""


def _effort(result: ShrunkTest) -> str:
    if not result.attempts:
        return f"not shrunk{', for lack of --swarm-shrink-time' if result.is_out_of_time else ''}"
    limit = ", until --swarm-shrink-time ran out" if result.is_out_of_time else ""
    effort = f"{counted(result.attempts, 'attempt')} and {result.seconds / 60:.1f} min{limit}"
    return f"shrunk from {counted(result.first_steps, 'step')} to {result.steps} in {effort}"


def _repeatability(result: ShrunkTest) -> str:
    if not result.repetitions:
        return "this test has its steps, and was not repeated"
    return f"this test failed in the same way in {result.failures} of {counted(result.repetitions, 'repetition')}"


def _names(outcomes: Sequence[HistoryOutcome]) -> str:
    more = len(outcomes) - _SHOWN
    return ", ".join(outcome.history for outcome in outcomes[:_SHOWN]) + (f" and {more} more" if more > 0 else "")
