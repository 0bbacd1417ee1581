"""A budget enforces its limits exactly, and explains syntax errors."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.budget import BadBudget, Budget, breach_report, figures_of, parse_seconds
from pytest_swarm.analysis.ledger import LOST_CLASSES, Ledger, balance
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.books import finished, record

STEADY = split_into_phases(0.0, 10.0, [])


def ledger_of(*fates: str, seconds: float = 1.0) -> Ledger:
    """One request per second, with these classes; the service logs the successful ones."""
    records = [record(n, fate, at=float(n), seconds=seconds) for n, fate in enumerate(fates)]
    log = [finished(n) for n, fate in enumerate(fates) if fate == "answered"]
    return balance(records, log, STEADY, len(fates))


def broken(text: str, ledger: Ledger) -> list[str]:
    return [str(verdict) for verdict in Budget.parse(text).judge(ledger) if not verdict.is_kept]


@pytest.mark.parametrize(
    ("value", "seconds"),
    [("500ms", 0.5), ("2s", 2.0), ("1m30s", 90.0), ("1.5s", 1.5), ("2", 2.0), (2, 2.0), (0.25, 0.25), ("0", 0.0)],
)
def test_durations_are_docker_s_or_numbers_of_seconds(value: object, seconds: float) -> None:
    assert parse_seconds(value) == seconds


@pytest.mark.parametrize("value", ["", "soon", "2 parsecs", "-2s", -1, "inf", "nan", True, None])
def test_an_invalid_duration(value: object) -> None:
    with pytest.raises(ValueError, match="not a duration"):
        parse_seconds(value)


def test_a_marker_and_an_option_are_equivalent() -> None:
    words = {"lost": 0, "p99": "2s", "longest_gap": "500ms", "ratio": 0.001, "http_error": 3}

    assert Budget.of(words) == Budget.parse("lost=0, p99=2s,longest_gap=500ms,ratio=0.001,http-error=3")
    assert str(Budget.of(words)) == "lost=0, p99=2 s, longest_gap=0.5 s, ratio=0.001, http_error=3"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("lots=1", "unknown key 'lots': did you mean lost"),
        ("Longest-Gap=1", "unknown key 'Longest-Gap': did you mean longest_gap"),
        ("downtme.db=1", "unknown key 'downtme.db': did you mean downtime"),
        ("speed=1", "unknown key 'speed': expected one of lost, duplicates, ratio, seconds_with_loss, "),
        ("p100=1s", "unknown key 'p100': expected one of .*, or p1 to p99"),
        ("lost", "expected KEY=LIMIT.* such as lost=0,p99=2s, not 'lost'"),
        ("lost=0,", "expected KEY=LIMIT.*, not ''"),
        ("lost=some", "lost is 'some': expected a whole number such as 0"),
        ("lost=-1", "lost is '-1': expected a whole number"),
        ("lost=0.5", "lost is '0.5': expected a whole number"),
        ("p99=fast", 'p99 is \'fast\': expected "500ms", "2s" or 2'),
        ("ratio=5%", "ratio is '5%': expected a fraction such as 0.001"),
        ("ratio=nan", "ratio is 'nan': expected a fraction"),
        ("timed-out=0,timed_out=1", "timed_out is limited twice"),
    ],
)
def test_an_invalid_limit_is_named_with_the_fix(text: str, message: str) -> None:
    with pytest.raises(BadBudget, match=message):
        Budget.parse(text)


@pytest.mark.parametrize("words", [{"lost": True}, {"lost": None}, {"ratio": None}, {"p99": [1]}])
def test_a_marker_value_of_the_wrong_type(words: dict[str, Any]) -> None:
    with pytest.raises(BadBudget, match="expected"):
        Budget.of(words)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("lost=1", "lost: allowed 1, seen 2"),
        ("ratio=0.39", "ratio: allowed 0.39, seen 0.4"),
        ("refused=0", "refused: allowed 0, seen 1"),
        ("seconds_with_loss=1", "seconds_with_loss: allowed 1, seen 2"),
        ("longest_gap=2s", "longest_gap: allowed 2 s, seen 3 s"),
        ("p99=999ms", "p99: allowed 0.999 s, seen 1 s"),
        ("slowest=0.5", "slowest: allowed 0.5 s, seen 1 s"),
    ],
)
def test_an_exceeded_limit_is_reported_with_the_observed_value(text: str, complaint: str) -> None:
    ledger = ledger_of("answered", "reset", "refused", "answered", "answered")
    key = text.partition("=")[0]
    seen = {"lost": "2", "ratio": "0.4", "refused": "1", "seconds_with_loss": "2", "longest_gap": "3"}.get(key, "1")

    assert broken(text, ledger) == [complaint]
    assert broken(f"{key}={seen}", ledger) == []


def test_unsent_requests_do_not_lower_the_ratio() -> None:
    (verdict,) = Budget.parse("ratio=0.4").judge(ledger_of("answered", "reset", "unsent"))

    assert (verdict.seen, verdict.is_kept) == (0.5, False)


def test_a_ratio_is_reported_in_few_digits_and_never_too_small() -> None:
    ledger = ledger_of(*["answered"] * 6, "reset")

    assert broken("ratio=0.01", ledger) == ["ratio: allowed 0.01, seen 0.143"]


@pytest.mark.parametrize("name", LOST_CLASSES)
def test_every_class_of_loss_has_a_limit_of_its_own(name: str) -> None:
    assert broken(f"{name}=0", ledger_of("answered", name)) == [f"{name.replace('-', '_')}: allowed 0, seen 1"]
    assert broken(f"{name}=1", ledger_of("answered", name)) == []


def test_every_key_is_documented() -> None:
    page = (Path(__file__).parents[4] / "docs/reference/budgets.md").read_text()

    assert [
        key for key in figures_of(ledger_of("answered")) if not key.startswith("p") and f"`{key}`" not in page
    ] == []


def test_losses_of_the_same_second_count_once() -> None:
    records = [record(n, "reset", at=at) for n, at in enumerate([100.25, 100.75, 101.0, 101.5])]

    assert balance(records, [], STEADY, 4).seconds_with_loss == 2


def test_duplicates_are_counted() -> None:
    events = [finished(1, task="web.1.abc"), finished(1, task="web.2.def")]

    assert broken("duplicates=0", balance([record(1)], events, STEADY, 1)) == ["duplicates: allowed 0, seen 1"]


def test_a_limit_that_cannot_be_measured_does_not_pass() -> None:
    unlogged = balance([record(1)], [], STEADY, 1)

    assert broken("duplicates=0", unlogged) == [
        "duplicates: allowed 0, not measured: the service does not log its requests"
    ]
    assert broken("p99=2s", ledger_of("reset")) == ["p99: allowed 2 s, not measured: no request succeeded"]
    assert broken("ratio=1", ledger_of("unsent")) == ["ratio: allowed 1, not measured: nothing was sent"]


def test_one_budget_overrides_another_key_by_key() -> None:
    assert Budget.parse("lost=3").over(Budget.parse("lost=0,p99=2s")) == Budget.parse("lost=3,p99=2s")


def test_a_value_just_over_a_limit_is_not_rounded_down_to_it() -> None:
    assert broken("p99=2s", ledger_of("answered", seconds=2.0004)) == ["p99: allowed 2 s, seen 2.01 s"]


def test_the_report_of_a_breach_is_one_message() -> None:
    ledger = ledger_of("reset")

    assert breach_report(Budget.parse("lost=0,reset=0").judge(ledger), "the details") == (
        "the loss budget is broken: lost: allowed 0, seen 1; reset: allowed 0, seen 1\nthe details"
    )
