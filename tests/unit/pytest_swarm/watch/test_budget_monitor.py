"""The incremental checks for --undo agree with the classification of the whole run."""

from __future__ import annotations

import itertools
import math
import random
from collections import Counter
from collections.abc import Sequence

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.responses import changes
from pytest_swarm.analysis.responses.classification import classify
from pytest_swarm.load.compact_record import compact
from pytest_swarm.watch.undo import BudgetMonitor, have_ended, needs_verdict
from swarm_loadgen.record import ANSWERED, LOST_CLASSES, MISSING_ASSET, ClientRecord, Instant, Shape

BEGAN = 4.0
BUDGET = Budget.parse("lost=0,refused=0,http_error=0,seconds_with_loss=0,longest_gap=150ms")
GOOD = {"status": 200, "shape": Shape(title="Shop")}
FAILURES = [
    {"request_class": "refused"},
    {"status": 200, "shape": Shape(title="Under maintenance")},
    {"status": 200, "shape": Shape(title="Sign in", asks_to_log_in=True)},
    {"status": 200, "shape": Shape(title="Shop", rejected="redirects to itself")},
    {"request_class": "http-error", "status": 401, "shape": Shape()},
    {"request_class": "http-error", "status": 404, "error": MISSING_ASSET, "path": "/app.js", "shape": Shape()},
]


def request(number: int, seconds: float = 0.01, **fields: object) -> ClientRecord:
    due = number / 20
    fields = {"request_class": ANSWERED, "finished": due + seconds, **fields}
    return ClientRecord(f"run-{number + 1:06d}", "127.0.0.1:80", due, due, **fields)


def random_run(chance: random.Random) -> list[ClientRecord]:
    """Requests in the order in which they end, with bursts of failures that may or may not be significant."""
    bursts = [(chance.uniform(3, 12), chance.uniform(0.1, 3), chance.random(), chance.choice(FAILURES)) for _ in "1234"]
    records = []
    for number in range(300):
        active = (
            how for start, length, share, how in bursts if 0 <= number / 20 - start < length * (chance.random() < share)
        )
        fields = {"path": chance.choice(["/", "/", "/cart"]), **next(active, GOOD)}
        seconds = chance.uniform(0, chance.choice([0.02, 0.02, 1.5, 5.0]))
        stalled = 0.1 if number / 20 + seconds > 9 else None
        records.append(request(number, seconds, stalled=stalled, is_baseline=chance.random() < 0.005, **fields))
    return sorted(map(compact, records), key=lambda each: each.finished)


def exceeded_in_whole(records: Sequence[ClientRecord], now: Instant) -> dict[str, float]:
    counted = classify(records, BEGAN, now.time, strict_versions=False).records
    lost = [each for each in counted if each.request_class in LOST_CLASSES and each.finished >= BEGAN]
    origin = min(each.scheduled for each in counted)
    moments = [*sorted(each.end for each in counted if each.request_class == ANSWERED), now._replace(time=now.time - 1)]
    figures = {
        **Counter(each.request_class.replace("-", "_") for each in lost),
        "lost": len(lost),
        "seconds_with_loss": len({int(each.scheduled - origin) for each in lost}),
        "longest_gap": max((min(b.since(a), b.time - BEGAN) for a, b in itertools.pairwise(moments)), default=0),
    }
    return {key: math.ceil(seen * 10_000) / 10_000 for key, seen in figures.items() if seen > BUDGET.limits[key]}


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(25))
def test_each_check_finds_what_the_whole_run_so_far_shows(seed: int) -> None:
    chance = random.Random(seed)
    records, monitor = random_run(chance), BudgetMonitor(BUDGET, BEGAN)
    for start, end in itertools.pairwise([0, *sorted(chance.sample(range(30, 300), 20)), 300]):
        monitor.add(records[start:end])
        now = records[end - 1].end
        broken = monitor.broken(Operation("update", BEGAN, now.time), now)
        assert {each.key: each.seen for each in broken} == exceeded_in_whole(records[:end], now), end


def test_late_good_responses_between_error_pages_make_them_insignificant_again() -> None:
    monitor, update = BudgetMonitor(Budget.parse("lost=0"), BEGAN), Operation("update", BEGAN, 9.0)
    monitor.add([*(request(n, **GOOD) for n in range(79)), *(request(n, **FAILURES[1]) for n in (100, 120, 140))])
    assert [each.seen for each in monitor.broken(update, Instant(9.0))] == [3]

    monitor.add([request(n, 3.0, **GOOD) for n in range(101, 140) if n != 120])
    assert monitor.broken(update, Instant(9.0)) == []


def test_a_check_compares_only_its_new_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monitor, compared = BudgetMonitor(BUDGET, BEGAN), []
    monitor.add([request(n, **GOOD) for n in range(2000)])
    monkeypatch.setattr(changes, "difference", lambda record, _: compared.append(record))

    monitor.add(new := [request(n, **GOOD) for n in range(2000, 2005)])

    assert compared == new


def test_the_whole_run_is_judged_before_a_rollback_only_for_limits_that_need_it() -> None:
    assert not needs_verdict(BUDGET)
    assert all(needs_verdict(Budget.parse(f"lost=0,{limit}")) for limit in ("p99=1s", "ratio=0.1", "changed=0"))


def test_the_end_of_a_run_is_found_from_its_last_records() -> None:
    last = [request(n) for n in range(180, 200)]
    assert have_ended(last, 9.5, omitted=180)
    assert not have_ended(last, 9.5, omitted=179)
