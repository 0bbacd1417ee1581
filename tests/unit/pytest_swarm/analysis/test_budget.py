"""A budget enforces its limits exactly, and explains syntax errors."""

from __future__ import annotations

import dataclasses
import re
import runpy
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis import metrics
from pytest_swarm.analysis.budget import (
    BadBudget,
    Budget,
    Verdict,
    breach_report,
    format_measured,
    parse_seconds,
    require_in_baselines,
)
from pytest_swarm.analysis.held_connections import Disconnect, WebSockets
from pytest_swarm.analysis.ledger import LOST_CLASSES, Ledger, balance
from pytest_swarm.analysis.metrics import (
    DEFAULTS,
    downtime_key,
    figures_of,
    is_broken_by_downtime,
    is_figure,
    is_latency_key,
)
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.verdict.claims import Harm
from pytest_swarm.verdict.counts import total
from pytest_swarm.verdict.problems import LimitProblem
from tests.architecture.imports import ROOT
from tests.unit.pytest_swarm.books import finished, record

STEADY = split_into_phases(0.0, 10.0, [])


def ledger_of(*fates: str, seconds: float = 1.0) -> Ledger:
    """One request per second, with these classes; the service logs the successful ones."""
    records = [record(n, fate, at=float(n), seconds=seconds) for n, fate in enumerate(fates)]
    log = [finished(n) for n, fate in enumerate(fates) if fate == "answered"]
    return balance(records, log, STEADY, len(fates))


def broken(text: str, ledger: Ledger) -> list[str]:
    named = Budget(Budget.parse(text).limits, defaults={})
    return [str(verdict) for verdict in named.judge(ledger) if not verdict.is_kept]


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
        ("ratio=1.5", "ratio is '1.5': expected a fraction"),
        ("lost=0=1", "lost is '0=1': expected a whole number"),
        ("lots.of.requests=1", "did you mean lost"),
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


def test_a_ratio_of_zero_allows_no_loss() -> None:
    assert broken("ratio=0", ledger_of("answered")) == []
    assert broken("ratio=0", ledger_of("reset")) != []


def test_each_key_of_a_class_or_a_connection_reads_its_own_figure(monkeypatch: pytest.MonkeyPatch) -> None:
    # The import builds the table of these keys. A mutation test sees only the code that runs during a test.
    monkeypatch.setattr(metrics, "METRICS", runpy.run_path(metrics.__file__, run_name=metrics.__name__)["METRICS"])
    keys = [
        "reset",
        "websockets_cut",
        "websockets_dropped",
        "websocket_gap",
        "streams_cut",
        "streams_dropped",
        "stream_gap",
    ]
    limits = Budget.parse(",".join(["lost=any", *(f"{key}=0" for key in keys)]))
    closed = Disconnect(client=0, moment=1.0, how="closed-1001", seconds=7.0, reconnected=True)
    dropped = Disconnect(client=1, moment=1.0, how="dropped", seconds=5.0, reconnected=True)
    without = ledger_of("reset")
    held = dataclasses.replace(
        without, websockets=WebSockets(2, (closed, dropped)), streams=WebSockets(3, (dropped,) * 3)
    )

    assert [verdict.seen for verdict in limits.judge(held)] == [1, 2, 1, 7.0, 3, 3, 5.0]
    assert [verdict.key for verdict in limits.judge(without) if verdict.seen is None and verdict.missing] == keys[1:]


@pytest.mark.parametrize(("serving", "is_kept"), [(1, False), (2, True), (3, True)])
def test_min_replicas_is_an_inclusive_lower_limit(serving: int, is_kept: bool) -> None:
    limits = Budget.parse("min_replicas=2")

    verdict, _ = limits.judge(ledger_of("answered"), {"min_replicas": serving})

    assert verdict.is_kept == (not limits.broken_by({"min_replicas": serving})) == is_kept
    assert str(verdict) == f"min_replicas: required 2, seen {serving}"


def test_a_lower_limit_cannot_have_a_tolerance() -> None:
    with pytest.raises(BadBudget, match="min_replicas"):
        require_in_baselines("min_replicas")


OF_AUDITS = {
    **dict.fromkeys(("routes_failed", "routes_rejected", "assets_missing", "tests_failed", "statements_failed"), 0),
    **dict.fromkeys(("errors_logged", "task_errors", "services_failed", "rollback_unsafe", "deploy_refused"), 0),
    **dict.fromkeys(("writes_lost", "writes_late", "writes_duplicated", "duplicates", "rows_lost.orders"), 0),
    **dict.fromkeys(("queues_stalled.mail", "jobs_failed", "jobs_lost"), 0),
    **dict.fromkeys(("abandoned", "hidden_losses", "dns_wrong", "dns_stale", "unrecovered"), 0),
    "migration_lock": 10,
}
BEYOND = {key: limit + 1 for key, limit in OF_AUDITS.items()}


def exceeded(limits: Budget, audited: Mapping[str, float], covered: tuple[str, ...] = ()) -> set[str]:
    keys = {verdict.key for verdict in limits.judge(ledger_of("answered"), audited, covered) if not verdict.is_kept}
    assert {verdict.key for verdict in limits.broken_by(audited, covered)} == keys
    return keys


@pytest.mark.parametrize("words", [{}, {"lost": 0}, {"lost": "any"}, {"p99": "2s"}], ids=str)
def test_the_defaults_apply_beside_any_other_key(words: dict[str, Any]) -> None:
    assert exceeded(Budget.of(words), OF_AUDITS) == set()
    assert exceeded(Budget.of(words), BEYOND) == set(OF_AUDITS)


def test_the_keys_with_a_default_are_those_of_the_manual() -> None:
    table = (ROOT / "docs/reference/budgets.md").read_text("utf-8").partition("## Defaults")[2].partition("## ")[0]
    documented = set(filter(is_figure, re.findall(r"`(\w+)`", table))) - {"unexpected_losses"}  # it replaces `lost`

    assert set(DEFAULTS) == documented >= {"lost", *(key.partition(".")[0] for key in OF_AUDITS)}


def test_a_key_accepts_only_its_own_harm() -> None:
    for key, value in BEYOND.items():
        assert exceeded(Budget.of({key: value}), BEYOND) == set(BEYOND) - {key}
        assert exceeded(Budget.of({key: "any"}), BEYOND) == set(BEYOND) - {key}


def test_a_covered_key_has_no_default() -> None:
    assert exceeded(Budget(), {"routes_failed": 1, "jobs_lost": 1}, ("routes_failed",)) == {"jobs_lost"}
    assert exceeded(Budget.parse("routes_failed=0"), {"routes_failed": 1}, ("routes_failed",)) == {"routes_failed"}


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        ("p99=2s", ["lost"]),
        ("downtime.db=10s", ["lost"]),
        ("timed_out=0", ["lost"]),
        ("refused=3", ["reset"]),
        ("refused=any", ["reset"]),
        ("refused=3,reset=1", []),
        ("lost=2", []),
        ("lost=any", []),
        ("lost=any,reset=0", ["reset"]),
        ("ratio=0.5", []),
        ("seconds_with_loss=2", []),
        ("longest_gap=5s", []),
    ],
)
def test_only_a_key_of_losses_accepts_lost_requests(text: str, keys: list[str]) -> None:
    ledger = ledger_of("answered", "refused", "reset", "answered")
    verdicts = Budget.parse(text).judge(ledger, {"downtime.db": 1})

    assert [verdict.key for verdict in verdicts if not verdict.is_kept] == keys


@pytest.mark.parametrize(
    ("words", "unexpected", "keys"), [({}, 0, []), ({}, 1, ["unexpected_losses"]), ({"lost": 0}, 0, ["lost"])]
)
def test_after_a_fault_only_unexpected_losses_fail_by_default(words, unexpected: int, keys: list[str]) -> None:
    verdicts = Budget.of(words).judge(ledger_of("reset"), {"unexpected_losses": unexpected}, has_fault=True)

    assert [verdict.key for verdict in verdicts if not verdict.is_kept] == keys


@pytest.mark.parametrize("key", ["rows_lost", "queues_stalled"])
@pytest.mark.parametrize(
    ("text", "keys"),
    [
        ("KEY.sessions=any", {"KEY.orders"}),
        ("KEY.sessions=any,KEY.orders=5", set()),
        ("KEY.sessions=any,KEY.orders=4", {"KEY.orders"}),
        ("KEY.sessions=any,KEY=5", set()),
        ("KEY.users=0,KEY=any", set()),
        ("KEY.orders=0,KEY=any", {"KEY.orders"}),
        ("KEY=5", {"KEY"}),
    ],
)
def test_one_table_or_queue_does_not_accept_another(key: str, text: str, keys: set[str]) -> None:
    harm = Harm(LimitProblem.OVER_BUDGET.claim(broken=key))
    for subject, amount in [("sessions", 70), ("orders", 2), ("orders", 3)]:
        harm.count(key, amount, subject=subject)
    metrics = total(harm.counts).figures

    assert exceeded(Budget.parse(text.replace("KEY", key)), metrics) == {each.replace("KEY", key) for each in keys}


def test_any_only_measures() -> None:
    limits = Budget.of({"lost": "any", "p99": "any", "min_replicas": "any", "rows_lost": {"sessions": "any"}})

    assert limits == Budget.parse("lost=any,p99=any,min_replicas=any,rows_lost.sessions=any")
    assert limits.judge(ledger_of("reset")) == []


@pytest.mark.parametrize(
    "text", ["lost=any,p99=1.5s,ratio=0.001", "rows_lost.a=any,rows_lost.b=2", "rows_lost=3,rows_lost.public.a=any"]
)
def test_a_budget_reads_what_it_writes(text: str) -> None:
    limits = Budget.parse(text)

    assert limits.as_option() == text
    assert Budget.of(eval(f"dict({limits.as_keywords()})")) == limits


def test_a_restart_can_break_the_limits_of_time() -> None:
    keys = ["lost", "update", "slowest", "p99", "longest_gap", "downtime.db"]

    assert list(filter(is_latency_key, keys)) == ["slowest", "p99"]
    assert list(filter(is_broken_by_downtime, keys)) == keys[2:]


@pytest.mark.parametrize(
    ("verdict", "text"),
    [
        (Verdict("lost", 0, 12345), "12345"),
        (Verdict("p99", 1.0, 2.0000004), "2 s"),
        (Verdict("p99", 2.345, 2.341), "2.345 s"),
        (Verdict("p99", 0.1234567, 0.1234), "0.123457 s"),
        (Verdict("ratio", 0.0, 0.0000001234), "1.24e-07"),
    ],
    ids=["count", "noise of the clock", "within the limit", "microseconds", "small ratio"],
)
def test_a_measured_value_is_rounded_for_its_unit(verdict: Verdict, text: str) -> None:
    assert verdict.seen_text == text


def test_a_figure_without_a_limit_has_four_digits_unless_it_is_a_count() -> None:
    assert (format_measured(12345, "count"), format_measured(1.23456, "seconds")) == ("12345", "1.235 s")


@pytest.mark.parametrize(
    ("text", "keywords"),
    [
        ("lost=2,ratio=0.5,p99=1.5s,changed=any", 'lost=2, ratio=0.5, p99="1.5s", changed="any"'),
        ("downtime.db=10s,downtime.mq=any", 'downtime={"db": "10s", "mq": "any"}'),
        ("rows_lost=3,rows_lost.public.a=1", 'rows_lost=3, **{"rows_lost.public.a": 1}'),
        ("rows_lost.public.a=1", 'rows_lost={"public.a": 1}'),
    ],
)
def test_a_budget_is_written_as_the_arguments_of_a_marker(text: str, keywords: str) -> None:
    assert Budget.parse(text).as_keywords() == keywords


def test_a_printed_budget_has_the_default_for_losses_and_omits_what_is_only_measured() -> None:
    assert str(Budget.parse("p99=any,p50=1s")) == "p50=1 s, lost=0"


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("lost=0", "rows_lost.orders"),
        ("rows_lost=1", "rows_lost"),
        ("rows_lost=1,rows_lost.orders=2", "rows_lost.orders"),
    ],
)
def test_a_table_is_judged_by_the_total_only_if_the_budget_names_just_that(text: str, key: str) -> None:
    assert Budget.parse(text).key_for("rows_lost", "orders") == key


def test_a_changed_default_leaves_the_limits_and_the_other_defaults_and_survives_an_override() -> None:
    limits = Budget.parse("p99=2s").over(Budget.parse("jobs_lost=1").with_defaults({"routes_failed": 2}))

    assert exceeded(limits, {"routes_failed": 2, "jobs_lost": 1, "tests_failed": 1}) == {"tests_failed"}


def test_audits_are_allowed_unless_they_exceed_a_key_that_is_not_covered() -> None:
    assert Budget().broken_by({"jobs_lost": 1}, ())
    assert not Budget().broken_by({"jobs_lost": 1}, ("jobs_lost",))


@pytest.mark.parametrize(
    ("text", "is_limited"),
    [("p99=2s", True), ("lost=any", False), ("lost=any,p99=2s", False), ("lost=any,reset=3", True)],
)
def test_losses_are_limited_unless_every_key_of_them_is_only_measured(text: str, is_limited: bool) -> None:
    assert Budget.parse(text).limits_losses == is_limited


def test_a_downtime_belongs_to_the_service_that_it_names() -> None:
    limits = Budget.of({downtime_key("shop.db"): "10s", "p99": "2s", "rows_lost": {"orders": 1}})

    assert limits.downtimes == {"shop.db": 10.0}
    assert limits.limit_of("downtime.shop.db") == 10.0


@pytest.mark.parametrize("text", ["downtime=10s", "downtime.=10s", "downtime.a b.c=10s"])
def test_a_downtime_needs_the_name_of_a_service(text: str) -> None:
    with pytest.raises(BadBudget, match="downtime needs the name of a service"):
        Budget.parse(text)


def test_only_what_a_baseline_contains_can_have_a_tolerance() -> None:
    figures = figures_of(ledger_of("answered", "reset"))

    assert (figures["lost"], figures["p99"], "jobs_lost" in figures) == (1, 1.0, False)
    for key in figures:
        require_in_baselines(key)
    with pytest.raises(BadBudget, match="p42 is not saved in baselines: use one of p50, p90, p95, p99"):
        require_in_baselines("p42")
