"""A check gets credit only for the break that the ground truth saw."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.benchmarks.releases import results
from tests.benchmarks.releases.page import page_of
from tests.benchmarks.releases.results import Break, Check, Measured
from tests.benchmarks.releases.scoring import Score, score

TRUTH = [
    Break("GET /pages/3/edit/", "old", 500, "django.db.utils.ProgrammingError: column body does not exist"),
    Break("start", "old, restarted"),
]


def check(status: str = "over-budget", **fields: Any) -> Check:
    usual = {"engine": "docker", "recorded": True, "date": "2026-01-01", "machine": "Linux", "verdict": "3 lost"}
    return Check(status=status, seconds=60, **usual | fields)


@pytest.mark.parametrize(
    ("reported", "expected"),
    [
        (check(failures=(Break("GET /pages/*/edit/", "old", 500),)), Score.FOUND),
        (check(failures=(Break("start", "old-restarted"),)), Score.FOUND),
        (check(output="UndefinedColumn: column body\n    does not exist"), Score.FOUND),
        (check(failures=(Break("GET /pages/*/edit/", "old", 502),)), Score.OTHER_FAILURE),
        (check(failures=(Break("GET /pages/*/", "old", 500),)), Score.OTHER_FAILURE),
        (check(lost=3), Score.OTHER_FAILURE),
        (check("passed", schema_warnings=1), Score.WARNED),
        (check("passed"), Score.MISSED),
        (check("unproven"), Score.NO_RESULT),
    ],
)
def test_a_breaking_release(reported: Check, expected: Score) -> None:
    assert score(TRUTH, reported) is expected


@pytest.mark.parametrize(
    ("reported", "expected"),
    [
        (check("passed", schema_warnings=1), Score.PASSED),
        (check(causes=("backlog-full",)), Score.LOST_REQUESTS),
        (check(causes=("old-version-failed",)), Score.FALSE_ALARM),
        (check(failures=(Break("GET /", "new", 500),)), Score.FALSE_ALARM),
        (check(failed_services=1), Score.FALSE_ALARM),
        (check("change-failed"), Score.FALSE_ALARM),
        (check("error"), Score.NO_RESULT),
    ],
)
def test_a_safe_release(reported: Check, expected: Score) -> None:
    assert score([], reported) is expected


def test_the_page_keeps_misses_and_false_alarms() -> None:
    page = page_of(
        {
            "oauth-3.0.1": Measured(TRUTH, [check("passed", verdict="nothing lost")]),
            "oauth-3.2.0": Measured([], [check("passed"), check("passed"), check(failed_services=1)]),
        }
    )
    assert "`check --engine docker`: found 0 of 1 breaking releases; false alarms in 1 of 3 runs" in page
    assert "passed (2), false alarm (1)" in page
    assert "| breaks  | missed " in page
    assert "\n- *missed*: " in page
    assert "*found*" not in page


def test_results_accumulate(tmp_path: Path) -> None:
    with results.changing("pair", tmp_path) as measured:
        measured.truth = []
    with results.changing("pair", tmp_path) as measured:
        measured.checks.append(check())
    assert results.read("pair", tmp_path) == Measured([], [check()])
