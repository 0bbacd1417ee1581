"""The table of a repeated test: its runs added up."""

from __future__ import annotations

from collections.abc import Sequence
from types import SimpleNamespace
from typing import cast

import pytest

from pytest_swarm.analysis.scenario_names import by_itself
from pytest_swarm.report.model import RunSummary
from pytest_swarm.report.terminal import repetition_table, without_repetition


def run(
    test: str, *, lost: int = 0, seconds: float = 4.0, p99: float | None = 1.0, is_unproven: bool = False
) -> RunSummary:
    fake = SimpleNamespace(
        engine="orchestrator",
        test=test,
        load="load1",
        sent=500,
        lost=lost,
        classes=SimpleNamespace(duplicate=0),
        longest_gap_seconds=0.2,
        p99_seconds=p99,
        operations_seconds=seconds,
        valid=True,
        is_unproven=is_unproven,
    )
    return cast(RunSummary, fake)


def cells(runs: Sequence[RunSummary]) -> list[list[str]]:
    """The cells of each row, with the test's name in its column even if the table has it on a separate line."""
    rows, name = [], ""
    for line in repetition_table(runs).splitlines()[2:]:
        engine, *rest = line.split()
        if rest:
            rows.append([engine, name, *rest] if name else [engine, *rest])
        else:
            name = engine
    return rows


@pytest.mark.parametrize(
    ("test", "scenario"),
    [
        ("test_a.py::test_update[run3]", "test_update"),
        ("test_a.py::test_update[run12-start-first]", "test_update[start-first]"),
        ("test_a.py::test_update[start-first-run2]", "test_update[start-first]"),
        ("test_a.py::test_update[docker-run2-start-first]", "test_update[docker-start-first]"),
        ("test_a.py::test_rerun1[overrun7]", "test_rerun1[overrun7]"),
    ],
)
def test_a_scenario_is_the_test_without_its_repetition(test: str, scenario: str) -> None:
    assert by_itself(without_repetition(test)) == scenario


def test_runs_of_a_scenario_are_added_up() -> None:
    runs = [run("t.py::test_update[run1]"), run("t.py::test_update[run2]", seconds=6.0, p99=None)]

    assert cells(runs) == [["swarmd", "test_update", "2", "1000", "0", "0", "<78%", "200ms", "1.00s", "5.00s", "0"]]


def test_runs_that_show_nothing_are_no_samples() -> None:
    good = [run(f"t.py::test_update[run{number}]") for number in range(10)]
    empty = [run(f"t.py::test_update[run{number}]", is_unproven=True) for number in range(10, 20)]

    assert cells(good)[0][6] == cells([*good, *empty])[0][6] == "<26%"
    assert cells(empty)[0][6] == "-"


def test_a_scenario_with_losses_proves_no_rate_and_shows_its_worst_run() -> None:
    (row,) = cells([run("t.py::test_update[run1]", lost=2), run("t.py::test_update[run2]", lost=3)])

    assert row[3:7] == ["1000", "5", "3", "-"]


def test_tests_of_the_same_name_are_no_repetitions_of_each_other() -> None:
    orders = [run("t.py::test_update[run1]"), run("t.py::test_update[run2]")]
    payments = [run(f"payments/{each.test}") for each in orders]

    assert [row[1:3] for row in cells([*orders, *payments])] == [
        ["t.py::test_update", "2"],
        ["payments/t.py::test_update", "2"],
    ]
    assert repetition_table([orders[0], payments[0]]) == ""


def test_what_ran_once_has_no_row() -> None:
    assert repetition_table([run("t.py::test_update"), run("t.py::test_scale")]) == ""
