"""The terminal summary fits 100 columns and omits request classes that are zero."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.baseline import compare, parse_tolerances
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.report.model import BootSeconds, ClassCounts, FailureSummary, Summary
from pytest_swarm.report.process_outcome import TerminalVerdict
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.report.terminal import (
    WIDTH,
    comparison_lines,
    failure_lines,
    regression_lines,
    run_lines,
    run_table,
    summary_lines,
)
from pytest_swarm.session.outcome import summarize
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Word
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.drawings import a_loss
from tests.unit.pytest_swarm.rollouts import session_of

NAMES = pytest.mark.parametrize(
    "name", ["test_it", "test_" + "long_" * 12, "test_" + "very_long_" * 20], ids=["short", "long", "over a line"]
)
LONG_PATH = "/srv/" + "a-long-folder/" * 10 + "locustfile.py"


def summary_of(*tests: str, **changes: Any) -> Summary:
    summary = summarize(session_of(a_loss()))
    return replace(summary, runs=[replace(summary.runs[0], test=test, scenario=test, **changes) for test in tests])


def lines_of(summary: Summary) -> list[str]:
    return list(summary_lines(summary, [TerminalVerdict(None, False) for _ in summary.runs]))


def widest(lines: Any) -> int:
    return max(map(len, "\n".join(lines).splitlines()))


@NAMES
@pytest.mark.parametrize("count", [0, 1_234_567])
def test_the_summary_fits_the_width(name: str, count: int) -> None:
    text = "a task was stopped " * 9
    problem = Problem(code="", title=text, lost=count, evidence=(Evidence("lost", text),), fix=text)
    summary = summary_of(
        *(f"test_shop.py::{name}[run{number}]" for number in (1, 2)),
        classes=ClassCounts(*[count] * 9),
        sent=count,
        lost=count,
        longest_gap_seconds=3599.0,
        p99_seconds=120.0,
        operations_seconds=3599.0,
        problems=[problem],
        conclusion=Conclusion(result=Word.UNPROVEN, totals=text, facts=(text,), warnings=(text,), notes=(text,)),
        gaps=["no task was replaced"],
        verdict="unproven: " + "no task was replaced; " * 9,
    )
    summary.clusters[0].boot_seconds = BootSeconds(*[120.0] * 5)

    assert widest(lines_of(summary)) <= WIDTH == 100


def test_the_table_has_only_the_classes_that_occurred() -> None:
    header, _, row = run_table(summary_of("test_shop.py::test_it")).splitlines()

    assert header.split() == ["test", "result", "lost", "reset", "downtime", "p50", "p99", "update"]
    assert row.split()[:6] == ["test_it", "FAILED", "1", "of", "60", "1"]


def test_the_details_omit_zero_classes_and_name_the_test_once() -> None:
    text = "\n".join(lines_of(summary_of("test_shop.py::test_it")))

    assert "sent 60 = 59 answered + 1 reset\n" in text
    assert text.count("test_shop.py::test_it") == 1
    assert not any(name in text for name in ("refused", "duplicate", "unsent"))


def test_with_v_a_long_name_is_above_its_row() -> None:
    name = "test_" + "long_" * 12

    _, _, heading, row = run_table(summary_of(f"test_shop.py::{name}"), is_verbose=True).splitlines()

    assert heading == name
    assert row.split()[:4] == ["FAILED", "1", "of", "60"]


def test_paths_are_not_wrapped() -> None:
    conclusion = Conclusion(result=Word.FAILED, warnings=(f"the locustfile failed in {LONG_PATH} at its start",))
    summary = summary_of("test_shop.py::test_it", conclusion=conclusion)
    failure = FailureSummary("test_it", LONG_PATH, [], "")

    assert LONG_PATH in "\n".join(lines_of(summary))
    assert all(LONG_PATH in line for line in failure_lines([failure], [f"cannot write {LONG_PATH}"]))


@NAMES
def test_the_comparison_fits_the_width_and_omits_zero_classes(name: str) -> None:
    run = f"test_shop.py::{name} load1"
    then = {"lost": 0, "duplicates": 0, "reset": 0, "p99": 0.012}
    now = {**then, "lost": 123_456, "reset": 123_456, "p99": 119.123}
    comparison = compare({run: then}, {run: now, f"other/{run}": now}, parse_tolerances("lost:0,p99:10%"))

    lines = comparison_lines(dataclasses.replace(comparison, baseline="main"))

    assert widest([*lines, *regression_lines(comparison)]) <= WIDTH
    assert "reset" in lines[1]
    assert "duplicates" not in lines[1]


def test_a_cause_is_shown_by_its_message() -> None:
    run = a_loss()
    run = dataclasses.replace(run, inferred=(proofs.found(Cause.STOPPED_BUSY, 1, (), "", losses=run.ledger.losses),))

    assert "1. A task was stopped with in-flight requests (1 request lost)" in run_lines(summarize_run(run))


def test_the_table_names_the_engines_if_they_differ() -> None:
    summary = summary_of("test_shop.py::test_it", "test_shop.py::test_it")
    summary.runs[1].engine = "docker"

    assert [line.split()[0] for line in run_table(summary).splitlines()[2:]] == ["swarmd", "docker"]
