"""When an update is undone, and how the undo is reported."""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Sequence

import pytest

from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.measure.result import Undo
from pytest_swarm.watch.undo import BudgetMonitor, broken_in_the_end, have_ended
from pytest_swarm.watch.verdict import undo_lines
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, REFUSED, TIMED_OUT, ClientRecord, Instant, Shape

BEGAN = 10.0
EVERYTHING = "lost=3,refused=2,ratio=0.02,seconds_with_loss=2,longest_gap=700ms,update=8s"


def record(number: int, due: float, seconds: float = 0.01, fate: str = ANSWERED) -> ClientRecord:
    return ClientRecord(
        f"watch-{number:06d}",
        "127.0.0.1:80",
        due,
        due,
        request_class=fate,
        finished=due + seconds,
        finished_monotonic=0,
    )


def ten_a_second(seconds: int, fates: dict[float, str] | None = None) -> list[ClientRecord]:
    """Requests from 0 s on; `fates` maps a scheduled time to the class of that request."""
    return [record(n + 1, n / 10, fate=(fates or {}).get(n / 10, ANSWERED)) for n in range(seconds * 10)]


def broken_now(
    budget: Budget, records: Sequence[ClientRecord], update: Operation, now: Instant, remaining: int = 0
) -> list[Verdict]:
    monitor = BudgetMonitor(budget, update.started)
    monitor.add(records)
    return monitor.broken(update, now, remaining)


def broken(budget: str, records: Sequence[ClientRecord], now: float = 20.0, to_come: int = 0) -> list[str]:
    update = Operation("update", BEGAN, now)
    return [each.key for each in broken_now(Budget.parse(budget), records, update, Instant(now), to_come)]


def test_a_limit_is_broken_with_the_first_loss_beyond_it() -> None:
    one, two = {12.0: REFUSED}, {12.0: REFUSED, 12.1: HTTP_ERROR}
    assert broken("lost=1", ten_a_second(20, one)) == []
    assert broken("lost=1", ten_a_second(20, two)) == ["lost"]
    assert broken("refused=0,http_error=1", ten_a_second(20, two)) == ["refused"]


def test_losses_before_the_update_trigger_no_undo() -> None:
    assert broken("lost=0,ratio=0,seconds_with_loss=0", ten_a_second(20, {3.0: REFUSED, 9.9: REFUSED})) == []
    waited = record(201, 9.95, 0.2, REFUSED)
    assert broken("lost=0", [*ten_a_second(20), waited]) == ["lost"]


def test_a_ratio_is_broken_only_if_later_requests_cannot_fix_it() -> None:
    records = ten_a_second(20, {12.0: REFUSED, 12.1: REFUSED, 12.2: REFUSED})
    assert broken("ratio=0.01", records) == ["ratio"]
    assert broken("ratio=0.01", records, to_come=100) == []


def test_an_unresponsive_service_has_downtime_before_any_request_has_ended() -> None:
    records = ten_a_second(12)
    assert broken("longest_gap=2s", records, now=14.8) == []
    assert broken("longest_gap=2s", records, now=15.2) == ["longest_gap"]
    away_before = [each for each in ten_a_second(20) if not 4 < each.scheduled < 8]
    assert broken("longest_gap=2s", away_before) == []


def test_a_stall_of_the_load_generator_is_no_downtime() -> None:
    before = ten_a_second(12)
    after = [dataclasses.replace(each, stalled=4.0) for each in ten_a_second(20) if each.scheduled >= 16]
    budget, update = Budget.parse("longest_gap=1s"), Operation("update", BEGAN, 20.0)
    assert broken_now(budget, before, update, Instant(16.0, stalled=4.0)) == []
    assert broken_now(budget, [*before, *after], update, Instant(20.0, stalled=4.0)) == []
    ledger = balance([*before, *after], [], split_into_phases(0, 20, [update]), 160)
    assert ledger.longest_gap == pytest.approx(0.1)


def test_an_error_page_that_was_undone_stays_a_loss_when_it_returns_much_later() -> None:
    def page(each: ClientRecord) -> ClientRecord:
        is_down = 12.0 <= each.scheduled < 12.35 or each.scheduled == 290.0
        return dataclasses.replace(each, status=200, shape=Shape(title="Under maintenance" if is_down else "Shop"))

    records = list(map(page, ten_a_second(300)))
    assert broken("lost=0", records[:130], now=13.0) == ["lost"]
    assert balance(records, [], split_into_phases(0, 300, [Operation("update", BEGAN, 295.0)]), 3000).lost == 5


def test_limits_that_need_the_whole_run_wait_for_its_end() -> None:
    slow = [dataclasses.replace(each, finished_monotonic=each.finished + 5) for each in ten_a_second(20)]
    budget = Budget.parse("p99=1s,duplicates=0,lost=0")
    assert broken_now(budget, slow, Operation("update", BEGAN, 20.0), Instant(20.0)) == []
    ledger = balance(slow, [], split_into_phases(0, 20, []), len(slow))
    # Duplicates cannot be detected here, which is no reason for an undo.
    assert [each.key for each in broken_in_the_end(budget, ledger, BEGAN)] == ["p99"]


@pytest.mark.parametrize(("moment", "keys"), [(12.0, ["lost", "slowest"]), (2.0, [])])
def test_at_the_end_every_limit_that_the_update_broke_triggers_the_undo(moment: float, keys: list[str]) -> None:
    records = [*ten_a_second(20, {moment: REFUSED}), record(201, moment, 2.0)]
    records[-1].finished_monotonic = moment + 2.0
    ledger = balance(records, [], split_into_phases(0, 20, [Operation("update", BEGAN, 15.0)]), len(records))
    assert [each.key for each in broken_in_the_end(Budget.parse("lost=0,slowest=1s"), ledger, BEGAN)] == keys


def test_a_last_request_that_hangs_is_no_downtime_and_triggers_no_undo() -> None:
    records = [*ten_a_second(20), record(201, 20.0, 4.0, TIMED_OUT)]
    ledger = balance(records, [], split_into_phases(0, 24, [Operation("update", BEGAN, 15.0)]), len(records))
    assert broken_in_the_end(Budget.parse("longest_gap=2s"), ledger, BEGAN) == []


@pytest.mark.parametrize("seed", range(40))
def test_an_undone_run_also_breaks_its_budget_in_the_final_verdict(seed: int) -> None:
    chance = random.Random(seed)
    budget = Budget.parse(EVERYTHING)
    share = chance.choice([0.0, 0.01, 0.05, 0.5])
    away = chance.uniform(10, 19)
    back = away + chance.uniform(0, 2)
    records = [
        record(n + 1, n / 10, chance.uniform(0, 0.4), REFUSED if chance.random() < share else ANSWERED)
        for n in range(250)
        if not away < n / 10 < back
    ]
    update = Operation("update", BEGAN, 20.0)
    ledger = balance(records, [], split_into_phases(0, 26, [update]), len(records))
    in_the_end = {each.key for each in budget.judge(ledger) if not each.is_kept}
    for now in (BEGAN, 12.0, 15.0, 18.0, 20.0, 24.0):
        so_far = [each for each in records if each.finished <= now]
        seen = broken_now(
            budget,
            so_far,
            dataclasses.replace(update, finished=min(now, 20.0)),
            Instant(now),
            len(records) - len(so_far),
        )
        assert {each.key for each in seen} <= in_the_end, now


def test_a_run_is_over_when_all_requests_due_by_then_have_ended() -> None:
    records = ten_a_second(20)
    assert have_ended(records, 19.0)
    assert not have_ended(records, 20.0)
    assert not have_ended([each for each in records if each.scheduled != 15.0], 19.0)
    assert have_ended([each for each in records if each.scheduled != 19.5], 19.0)


def report_lines(fates: dict[float, str], **changes: object) -> list[str]:
    records = ten_a_second(25, fates)
    verdicts = broken_now(Budget.parse("lost=0"), records, Operation("update", BEGAN, 12.5), Instant(12.5))
    undone = dataclasses.replace(Undo("./back.sh", verdicts[:1], 12.5, 12.6, 13.6), **changes)
    return list(
        undo_lines(
            undone, balance(records, [], split_into_phases(0, 25, [Operation("undo", 12.6, 13.6)]), len(records)), BEGAN
        )
    )


def test_users_are_affected_from_the_first_loss_to_the_first_successful_response() -> None:
    lost = {n / 10: REFUSED for n in range(120, 135)}
    assert report_lines(lost) == [
        "the budget broke 2.5 s after the command began (lost: allowed 0, seen 15); `./back.sh` ran for 1.0 s",
        "the service recovered 1.0 s after the budget broke; users were affected for 1.5 s, "
        "with 10 requests lost per second",
    ]


def test_a_late_or_ineffective_undo_is_reported() -> None:
    assert report_lines({12.0: REFUSED})[1].startswith("the service recovered before the budget broke; ")
    lines = report_lines({n / 10: REFUSED for n in range(120, 250)}, failure="failed with status 3")
    assert lines[0].endswith("; `./back.sh` failed with status 3 after 1.0 s")
    assert lines[1] == "the service has not recovered: 114 of 114 requests were lost after the undo"
