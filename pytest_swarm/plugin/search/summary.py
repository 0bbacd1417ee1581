"""The outcome of each history, which its report carries to the process that reports, and their summary. Pure."""

from __future__ import annotations

import dataclasses
import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from pytest_swarm.runtime.messages import counted

REPORT_ATTRIBUTE = "swarm_history"
_SHOWN = 5


@dataclasses.dataclass(kw_only=True)
class ShrunkTest:
    code: str = ""
    masked_code: str = ""
    """Without secrets, for the reports."""
    first_steps: int
    steps: int
    attempts: int = 0
    repetitions: int = 0
    failures: int = 0
    """How many of the repetitions failed with the same cause."""
    seconds: float = 0.0
    ended_by: str = ""
    """The option whose time limit has cut the shrinking short."""


@dataclasses.dataclass(kw_only=True)
class HistoryOutcome:
    search: str
    """The test's ID without the history."""
    history: str
    status: str = ""
    """The outcome of its report, which other plugins may still change. An expected failure is `skipped`."""
    is_late: bool = False
    """Whether it was skipped for lack of time."""
    cause: str | None = None
    """None if the history did not fail, or if its run was invalid."""
    title: str | None = None
    has_failed_update: bool = False
    not_taken: list[str] = dataclasses.field(default_factory=list)
    warnings: dict[str, str] = dataclasses.field(default_factory=dict)
    """An example of each fault of the orchestrator that has done no harm."""
    accept: dict[str, str] = dataclasses.field(default_factory=dict)
    """The marker's reason for each cause."""
    accepted: list[str] = dataclasses.field(default_factory=list)
    """Those of these causes that have occurred."""
    has_restart: bool = False
    services: list[str] = dataclasses.field(default_factory=list)
    """The long-running services of the stack."""
    disturbed: list[str] = dataclasses.field(default_factory=list)
    shrunk: ShrunkTest | None = None


def outcomes_of(reports: Iterable[Any]) -> list[HistoryOutcome]:
    """Return the outcomes that these reports of pytest carry as plain data."""
    outcomes = []
    for report in reports:
        if data := getattr(report, REPORT_ATTRIBUTE, None):
            shrunk = data["shrunk"] and ShrunkTest(**data["shrunk"])
            outcomes.append(HistoryOutcome(**{**data, "status": report.outcome, "shrunk": shrunk}))
    return outcomes


def summary_lines(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    """Yield the lines for each search."""
    for search in dict.fromkeys(outcome.search for outcome in outcomes):
        own = [outcome for outcome in outcomes if outcome.search == search]
        ran = [outcome for outcome in own if not outcome.is_late]
        failed = [outcome for outcome in ran if outcome.status == "failed"]
        passed = [outcome for outcome in ran if outcome.status == "passed"]
        late = f", and {len(own) - len(ran)} did not start within --swarm-search-time" if own != ran else ""
        yield f"{search}: {len(failed)} of {len(ran)} {'history' if len(ran) == 1 else 'histories'} failed{late}"
        if unfinished := [outcome for outcome in passed if outcome.has_failed_update]:
            yield f"  passed, although the swarm paused the update or rolled it back: {_names(unfinished)}"
        if invalid := [outcome for outcome in failed if outcome.cause is None]:
            yield f"  invalid or unproven, and not shrunk: {_names(invalid)}"
        for outcome in ran:
            yield from (f"  not taken in {outcome.history}: {step}" for step in outcome.not_taken)
        yield from _warnings(ran)
        yield from _undisturbed(ran)
        yield from _accepted(ran)
        for alike in by_cause(failed):
            yield from _finding(alike)


def by_cause(outcomes: Iterable[HistoryOutcome]) -> list[list[HistoryOutcome]]:
    """Group the histories that have failed alike in one search."""
    groups = defaultdict(list)
    for outcome in outcomes:
        if outcome.cause:
            groups[outcome.search, outcome.cause].append(outcome)
    return list(groups.values())


def _warnings(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    for name in dict.fromkeys(name for outcome in outcomes for name in outcome.warnings):
        seen = [outcome for outcome in outcomes if name in outcome.warnings]
        yield f"  warning: {name}, as in: {seen[0].warnings[name]}; in {_names(seen)}"


def _undisturbed(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    services = {name for outcome in outcomes for name in outcome.services}
    spared = services.difference(*(outcome.disturbed for outcome in outcomes))
    if spared and len(services) > 1:
        has_restarts = any(outcome.has_restart for outcome in outcomes)
        advice = "" if has_restarts else '; the marker\'s group "restarts" kills a task of each service in turn'
        yield f"  never disturbed directly: {', '.join(sorted(spared))}{advice}"


def _accepted(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    unseen = []
    for name, reason in {name: reason for outcome in outcomes for name, reason in outcome.accept.items()}.items():
        if seen := [outcome for outcome in outcomes if name in outcome.accepted]:
            yield f"  accepted ({name}) in {_names(seen)}: {reason}"
        else:
            unseen.append(name)
    if unseen:
        yield f"  accepted, but not seen: {'; '.join(unseen)}"


def _finding(outcomes: Sequence[HistoryOutcome]) -> Iterator[str]:
    yield ""
    yield f"{outcomes[0].title} ({outcomes[0].cause})"
    yield f"  in {_names(outcomes)}"
    yield f"  to accept it, add a reason to the marker disturbances: accept={json.dumps({outcomes[0].cause: ''})}"
    if best := best_test(outcomes):
        yield f"  {describe_shrinking(best)}:"
        yield ""
        yield from best.code.splitlines()
        yield ""


def best_test(outcomes: Sequence[HistoryOutcome]) -> ShrunkTest | None:
    """Each worker of pytest-xdist shrinks a cause once, so there may be several results."""
    results = [outcome.shrunk for outcome in outcomes if outcome.shrunk]
    return min(results, key=lambda result: (not result.failures, result.steps), default=None)


def describe_shrinking(result: ShrunkTest) -> str:
    return f"{_effort(result)}; {_repeatability(result)}"


def _effort(result: ShrunkTest) -> str:
    if not result.attempts:
        return f"not shrunk, for lack of {result.ended_by}" if result.ended_by else "not shrunk"
    limit = f", until {result.ended_by} ran out" if result.ended_by else ""
    effort = f"{counted(result.attempts, 'attempt')} and {result.seconds / 60:.1f} min{limit}"
    return f"shrunk from {counted(result.first_steps, 'step')} to {result.steps} in {effort}"


def _repeatability(result: ShrunkTest) -> str:
    if not result.repetitions:
        return "this test has its steps, and was not repeated"
    return f"this test failed in the same way in {result.failures} of {counted(result.repetitions, 'repetition')}"


def _names(outcomes: Sequence[HistoryOutcome]) -> str:
    more = len(outcomes) - _SHOWN
    return ", ".join(outcome.history for outcome in outcomes[:_SHOWN]) + (f" and {more} more" if more > 0 else "")
