"""The figures that a budget reads from the ledger, and the lines that describe them."""

from __future__ import annotations

import dataclasses
import math

import pytest

from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.ledger import Ledger, balance, latency_percentile, share_bound
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.differences import Difference, DifferenceCode
from swarm_loadgen.reading_limits import SAMPLED
from swarm_loadgen.record import MISSING_ASSET, ClientRecord, Shape
from tests.unit.pytest_swarm.books import finished, record
from tests.unit.workloads.generator.swarm_loadgen.deploys import COUNT, deploy, page

UPDATE = Operation.of(OperationKind.UPDATE, 10.0, 20.0)
MIGRATION = Operation.of(OperationKind.MIGRATION, 5.0, 8.0)
SCALE = Operation.of(OperationKind.SCALE, 22.0, 24.0, subject="2 to 3")
KILL = Operation.of(OperationKind.FAULT, 25.0, math.inf, subject="n2 killed", killed=("n2",))


def ledger_of(records: list[ClientRecord], *operations: Operation, **fields: object) -> Ledger:
    ledger = balance(records, [], split_into_phases(0.0, 30.0, operations), len(records))
    return dataclasses.replace(ledger, **fields)


def test_an_empty_ledger_has_no_start_no_rate_and_no_downtime() -> None:
    ledger = ledger_of([])

    assert (ledger.began, ledger.rate, ledger.longest_silence) == (0.0, 0.0, (0.0, 0.0))


def test_the_rate_is_measured_between_the_first_and_the_last_request() -> None:
    assert ledger_of([record(n, at=10.0 + n / 4) for n in range(3)]).rate == 4.0


@pytest.mark.parametrize(("samples", "percent", "rank"), [(3, 50, 2), (10, 91, 10), (10, 1, 1), (100, 55, 55)])
def test_a_percentile_is_the_nearest_rank(samples: int, percent: int, rank: int) -> None:
    records = [record(n, seconds=float(samples - n)) for n in range(samples)]

    assert ledger_of(records).percentile(percent) == rank
    assert latency_percentile(records, percent) == rank


def test_losses_and_untimed_requests_have_no_latency() -> None:
    records = [record(1, seconds=1.0), record(2, "timed-out", seconds=9.0), record(3, seconds=8.0).altered(timed=False)]

    assert ledger_of(records).percentile(100) == latency_percentile(records, 100) == 1.0


def test_the_percentile_of_a_phase_counts_the_requests_that_were_scheduled_in_it() -> None:
    ledger = ledger_of([record(1, at=9.0, seconds=5.0), record(2, at=19.0, seconds=3.0)], UPDATE)

    assert [ledger.percentile(99, phase) for phase in ("before", "update", "after")] == [5.0, 3.0, None]


@pytest.mark.parametrize(("at", "in_start", "slowest"), [(4.0, None, 1.0), (6.0, True, 1.0), (5.0, None, 9.0)])
def test_latency_leaves_out_the_start_of_the_users(at: float, in_start: bool | None, slowest: float) -> None:
    slow = record(1, at=at, seconds=9.0).altered(in_start=in_start)

    assert ledger_of([slow, record(2, at=7.0)], users_started=5.0).percentile(100) == slowest


def test_a_file_that_sends_only_during_its_start_still_has_a_latency() -> None:
    assert ledger_of([record(1, seconds=2.0)], users_started=5.0).percentile(100) == 2.0


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [({}, 4.0), ({"untouched_until": 10.0}, 1.0), ({"accepted_periods": (Period(1.0, 3.0),)}, 2.0)],
    ids=["whole", "before the change", "accepted"],
)
def test_the_downtime_of_users_leaves_out_their_pauses(fields: dict[str, object], seconds: float) -> None:
    records = [record(1, at=0.0, seconds=4.0), record(2, at=20.0)]

    assert ledger_of(records, users_started=0.0, **fields).longest_gap == seconds


@pytest.mark.parametrize(("ended", "unlogged"), [(23.0, 1), (23.5, 0), (26.5, 0), (27.0, 1)])
def test_only_a_request_near_a_node_s_death_may_be_missing_from_the_log(ended: float, unlogged: int) -> None:
    assert ledger_of([record(1, at=ended - 1.0)], KILL).unlogged == unlogged


def test_a_task_may_log_with_and_without_its_version() -> None:
    events = [finished(1), dataclasses.replace(finished(2), version=None)]
    ledger = balance([record(1), record(2)], events, split_into_phases(0.0, 2.0, []), 2)

    assert {task.version for task in ledger.tasks} == {"1", None}


@pytest.mark.parametrize(("is_strict", "lost"), [(True, 1), (False, 0)])
def test_only_strict_versions_make_a_response_without_one_a_loss(is_strict: bool, lost: int) -> None:
    records = [record(1), record(2, version=None)]

    assert balance(records, [], split_into_phases(0.0, 2.0, []), 2, strict_versions=is_strict).lost == lost


def test_a_changed_response_is_counted_and_described() -> None:
    ledger = deploy(page("<title>Shop</title>"), page("<title>Store</title>"))

    assert ledger.changed == COUNT
    assert ledger.told_changes == [str(ledger.changes[0])]


@pytest.mark.parametrize(("operations", "lost"), [([UPDATE], 1), ([], 0)], ids=["with a change", "without"])
def test_an_asset_that_was_already_missing_is_noted_and_not_counted(operations: list[Operation], lost: int) -> None:
    missing = {"error": MISSING_ASSET, "status": 404}
    before = record(1, "http-error", at=1.0).altered(path="/old.js", **missing)
    after = record(2, "http-error", at=21.0).altered(path="/new.js", **missing)

    ledger = ledger_of([before, after, record(3)], *operations)

    assert (ledger.sent, ledger.lost) == (1 + lost, lost)
    assert "/old.js" in ledger.broken_links[0]


def test_unchecked_responses_and_old_rejections_are_caveats() -> None:
    sampled = record(1).altered(reading_limit=SAMPLED)
    rejected = record(2).altered(path="/loop", shape=Shape(rejected="redirects to itself"))

    ledger = ledger_of([sampled, rejected], UPDATE)

    assert (len(ledger.caveats), ledger.lost) == (2, 0)
    assert "/loop" in ledger.caveats[1]


def changes(number: int) -> tuple[Change, ...]:
    difference = Difference(DifferenceCode.VALUE, ("a", "b", "c"))
    return tuple(Change(f"/{n}", difference, count=1, first=0.0, is_lasting=False) for n in range(number))


def test_changes_beyond_the_first_twenty_are_only_counted() -> None:
    assert len(ledger_of([], changes=changes(20)).told_changes) == 20
    assert ledger_of([], changes=changes(21)).told_changes[20:] == ["1 more difference"]


@pytest.mark.parametrize(
    ("is_replaced", "images", "is_restart"), [(True, (), True), (True, ("a:1", "a:2"), False), (False, (), False)]
)
def test_a_change_says_if_a_mere_restart_caused_it(
    is_replaced: bool, images: tuple[str, ...], is_restart: bool
) -> None:
    replacements = (Replacement("slot 1", 10.0, 20.0),) if is_replaced else ()
    ledger = ledger_of([], dataclasses.replace(UPDATE, replacements=replacements, images=images), changes=changes(1))

    remark = ledger.change_lines()[0].partition(ledger.told_changes[0])[2]

    assert "image" in remark if is_restart else remark == ""


def test_the_verdict_separates_the_losses_before_the_change() -> None:
    during = record(1, "reset", at=15.0)

    assert ledger_of([during], UPDATE).verdict() == "1 of 1 lost"
    assert "1 of them before" in ledger_of([during, record(2, "reset", at=1.0)], UPDATE).verdict()


@pytest.mark.parametrize(
    ("operations", "sample"),
    [
        ([MIGRATION, UPDATE, KILL], "1 update"),
        ([UPDATE, Operation.of(OperationKind.ROLLBACK, 21.0, 23.0)], "2 updates"),
        ([MIGRATION, UPDATE, SCALE], "3 changes"),
        ([MIGRATION], "1 change"),
        ([KILL], "1 fault"),
    ],
)
def test_a_run_without_losses_names_the_size_of_its_sample(operations: list[Operation], sample: str) -> None:
    assert ledger_of([record(1)], *operations).verdict().endswith(f" {sample}")


@pytest.mark.parametrize(("runs", "bound"), [(1, "95%"), (2, "78%"), (10, "26%"), (300, "1%")])
def test_the_risk_of_a_loss_falls_with_each_run_without_one(runs: int, bound: str) -> None:
    assert share_bound(runs) == bound
