"""A session is compared with a baseline: tolerances, regressions, and runs that cannot be compared."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pytest

from pytest_swarm.analysis.baseline import Comparison, Figures, Tolerance, compare, parse_tolerances, with_full_names
from pytest_swarm.analysis.budget import BadBudget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.metrics import figures_of
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.report.terminal import comparison_lines
from pytest_swarm.session import baseline_store
from pytest_swarm.session.baseline_store import BadBaseline
from tests.unit.pytest_swarm.books import finished, record

THEN: Figures = {"lost": 2, "refused": 2, "reset": 0, "duplicates": None, "p50": 1.0, "p99": 2.0, "longest_gap": 1.5}


def compared(now: Figures, tolerances: str = "") -> Comparison:
    found = compare({"test load1": THEN}, {"test load1": now}, parse_tolerances(tolerances) if tolerances else {})
    return dataclasses.replace(found, baseline="main")


def test_a_tolerance_applies_only_to_the_runs_that_measure_its_key() -> None:
    runs = {"update": THEN, "failover": THEN}

    comparison = compare(runs, runs, parse_tolerances("failover:1s"), lambda run, key: key != "failover" or run == key)

    assert [row.run for row in comparison.rows if row.is_regression] == ["failover"]


def test_tolerances_are_amounts_or_percent() -> None:
    assert parse_tolerances("lost:0, p99:10%,longest-gap:500ms,ratio:0.01") == {
        "lost": Tolerance(0),
        "p99": Tolerance(10.0, is_percent=True),
        "longest_gap": Tolerance(0.5),
        "ratio": Tolerance(0.01),
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("lost", "expected FIGURE:RISE.* such as lost:0,p99:10%, not 'lost'"),
        ("lost=0", "expected FIGURE:RISE"),
        ("lots:0", "unknown key 'lots'"),
        ("lost:few", "lost is 'few': expected a whole number such as 0"),
        ("p99:-10%", "p99 is '-10%': expected"),
    ],
)
def test_a_bad_tolerance_is_named(text: str, message: str) -> None:
    with pytest.raises(BadBudget, match=message):
        parse_tolerances(text)


@pytest.mark.parametrize(
    ("now", "tolerances", "regressions"),
    [
        ({"lost": 2}, "lost:0", []),
        ({"lost": 3}, "lost:0", ["lost was 2 in baseline main, and is 3 now (it may rise by 0)"]),
        ({"lost": 3}, "lost:1", []),
        ({"lost": 0}, "lost:0", []),
        ({"p99": 2.2}, "p99:10%", []),
        ({"p99": 2.201}, "p99:10%", ["p99 was 2 s in baseline main, and is 2.201 s now (it may rise by 10 %)"]),
        ({"p99": 2.6}, "p99:500ms,lost:0", ["p99 was 2 s in baseline main, and is 2.6 s now (it may rise by 0.5 s)"]),
        ({"p99": 99.0, "lost": 99}, "refused:0", []),
        # A metric that one of the two runs lacks does not pass.
        ({"p99": None}, "p99:10%", ["p99 was 2 s in baseline main, and is not measured now (it may rise by 10 %)"]),
        (
            {"duplicates": 0},
            "duplicates:0",
            ["duplicates was not measured in baseline main, and is 0 now (it may rise by 0)"],
        ),
    ],
)
def test_a_rise_beyond_the_tolerance_is_a_regression(now: Figures, tolerances: str, regressions: list[str]) -> None:
    assert compared({**THEN, **now}, tolerances).regressions == [f"test load1: {each}" for each in regressions]


def test_a_percentile_that_no_baseline_has_is_refused_at_once() -> None:
    with pytest.raises(BadBudget, match=r"^p37 is not saved in baselines: use one of p50, p90, p95, p99$"):
        parse_tolerances("p37:1s")


def test_without_tolerances_nothing_is_a_regression() -> None:
    assert compared({**THEN, "lost": 99}).regressions == []


def test_a_gate_that_compared_nothing_does_not_pass() -> None:
    nothing = compare({"other load1": THEN}, {"test load1": THEN}, {"lost": Tolerance(0)})

    (message,) = dataclasses.replace(nothing, baseline="main").regressions
    assert message == "no run of this session has a counterpart in baseline main: nothing was compared"
    assert (nothing.only_now, nothing.only_then) == (("test load1",), ("other load1",))


def test_the_table_shows_the_default_metrics_and_the_classes_that_changed() -> None:
    now = {**THEN, "lost": 3, "reset": 1, "p99": 1.5}
    lines = "\n".join(comparison_lines(compared(now, "lost:0,p99:10%"))).splitlines()

    assert lines[0] == "compared with baseline main:"
    rows = [line.split() for line in lines[3:]]
    assert ["test", "load1", "lost", "2", "3", "+1", "(+50.0%)", "0", "REGRESSION"] in rows
    assert ["test", "load1", "p99", "2", "s", "1.5", "s", "-0.5", "s", "(-25.0%)", "10", "%"] in rows
    assert ["test", "load1", "reset", "0", "1", "+1"] in rows
    assert [row[2] for row in rows] == ["lost", "duplicates", "longest_gap", "p50", "p99", "update", "reset"]


def test_the_metrics_of_a_run() -> None:
    update = Operation("update", 2.0, 8.5)
    ledger = balance([record(1), record(2, "reset")], [finished(1)], split_into_phases(0.0, 9.0, [update]), 2)
    figures = figures_of(ledger)

    assert (figures["lost"], figures["reset"], figures["duplicates"], figures["update"]) == (1, 1, 0, 6.5)
    assert (figures["p50"], figures["slowest"], figures["ratio"]) == (1.0, 1.0, 0.5)


def test_a_saved_baseline_can_be_loaded(tmp_path: Path) -> None:
    path = baseline_store.save(tmp_path / "new", "main", "orchestrator", {"test load1": THEN})

    assert path == tmp_path / "new" / "main.json"
    assert baseline_store.load(tmp_path / "new", "main") == {"test load1": THEN}


def test_a_missing_baseline(tmp_path: Path) -> None:
    baseline_store.save(tmp_path, "main", "orchestrator", {})

    with pytest.raises(BadBaseline, match=r"there is no .*/old.json; available: main; save one with --swarm-save=old"):
        baseline_store.load(tmp_path, "old")


@pytest.mark.parametrize("content", ["", "[]", json.dumps({"format": 99, "runs": {}})])
def test_a_file_that_is_not_a_baseline(tmp_path: Path, content: str) -> None:
    (tmp_path / "main.json").write_text(content)

    with pytest.raises(BadBaseline, match=r"main.json (cannot be read|is not a baseline that this version can read)"):
        baseline_store.load(tmp_path, "main")


OLD_KEY = "test_rollout.py::test_update load1"


def test_a_short_name_of_an_old_baseline_is_the_only_test_of_that_name() -> None:
    named, ambiguous = with_full_names({OLD_KEY: THEN}, ["orders/test_rollout.py::test_update", "orders/other.py::t"])

    assert named == {"orders/test_rollout.py::test_update load1": THEN}
    assert ambiguous == ()


def test_a_gate_fails_on_an_ambiguous_name_in_an_old_baseline() -> None:
    tests = ["orders/test_rollout.py::test_update", "payments/test_rollout.py::test_update"]

    named, ambiguous = with_full_names({OLD_KEY: THEN}, tests)
    comparison = dataclasses.replace(compare(named, {}, parse_tolerances("lost:0")), ambiguous=ambiguous)

    assert named == {}
    assert comparison.regressions == [
        f"{OLD_KEY}: several tests of this session have this name in the baseline: save it again with --swarm-save"
    ]


@pytest.mark.parametrize("runs", ["[]", '{"a load1": 3}', '{"a load1": {"lost": "none"}}'])
def test_a_file_without_runs_is_not_a_baseline(tmp_path: Path, runs: str) -> None:
    (tmp_path / "main.json").write_text(f'{{"format": 2, "runs": {runs}}}')

    with pytest.raises(BadBaseline, match="is not a baseline that this version can read"):
        baseline_store.load(tmp_path, "main")
