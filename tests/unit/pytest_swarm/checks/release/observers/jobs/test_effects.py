"""How effects are matched with rows, and with the jobs of a broker."""

import math

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import (
    JobEffect,
    effects_among,
    gains_more_rows,
    unexplained,
    with_effects,
)
from pytest_swarm.checks.release.observers.effects.rates import Rates
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery


def effect(rows, effects, ratio=1):
    return JobEffect("orders", "invoices", ratio, rows, effects)


def test_an_effect_that_is_read_before_its_row_is_neither_lost_nor_repeated():
    early = effect([2, 4], [1, 5])

    assert (early.missing(), early.surplus(math.inf)) == ([], 0)


def test_a_repeated_job_is_a_surplus():
    assert effect([1, 2], [3] * 6, ratio=2).surplus(math.inf) == 1


def test_a_table_that_only_happens_to_grow_alike_is_no_source():
    tables = {
        "comments": Activity([7, 8, 9], held=2),
        "orders": Activity([1, 8, 9], held=2),
        "invoices": Activity([2, 11, 12]),
    }

    assert [each.source for each in effects_among(tables, 10, 20)] == ["orders"]
    del tables["orders"]
    assert effects_among(tables, 10, 20) == []


def test_a_table_that_gains_one_row_beside_many_is_no_effect():
    tables = {"orders": Activity([8] * 60, held=60), "sessions": Activity([11])}

    assert effects_among(tables, 10, 20) == []


def test_two_tables_may_cause_the_same_effect():
    tables = {
        "tickets": Activity([8, 9, 21, 22, 23], held=2),
        "comments": Activity([8, 9, 24], held=2),
        "visits": Activity([8, 9], held=2),
        "mails": Activity([11, 11, 12, 12, 21, 22, 23, 24]),
    }

    (found,) = effects_among(tables, 10, 20)

    assert (found.source, found.ratio, found.missing()) == ("comments and tickets", 1, [])


def test_a_source_that_only_breaks_even_at_the_end_is_not_chosen():
    tables = {
        "tickets": Activity([8, 9, 30], held=2),
        "comments": Activity([8, 9, 21, 22, 31], held=2),
        "mails": Activity([11, 11, 12, 12, 21, 22]),
    }

    assert [each.source for each in effects_among(tables, 10, 20)] == ["comments and tickets"]


def test_a_scheduler_does_not_make_a_source_win_that_lacks_many_effects():
    later = range(21, 41)
    reminders = [30, 30, 45, 45]
    tables = {
        "tickets": Activity([8, 9, *later], held=2),
        "comments": Activity([8, 8, 9, 9, *later], held=4),
        "mails": Activity(sorted([11, 11, 12, 12, *later, *reminders])),
    }

    assert [each.source for each in effects_among(tables, 10, 20)] == ["comments"]


def test_a_table_that_requests_write_is_no_effect():
    assert effects_among({"orders": Activity([8, 9], held=2), "lines": Activity([9, 11], held=1)}, 10, 20) == []


def test_a_job_that_a_broker_has_seen_to_fail_is_not_counted_again():
    assert unexplained(effect([10, 20, 30], [31]), [19]) == [10]
    assert unexplained(effect([10], []), [9, 19]) == []


def test_rows_that_a_migration_adds_need_no_effect():
    assert Rates(effect([1], []), [1], [], lambda _: State.MIGRATION).seen == {}


def test_an_effect_settles_the_outcome_of_the_job_that_came_with_its_row():
    jobs = [("bills", 10), ("mails", 15), ("bills", 20), ("mails", 30), ("bills", 30.1)]
    deliveries = [
        Delivery(Job(1, 1, queue, Fate.UNKNOWN, time), "redis", State.OLD, None, Fate.UNKNOWN) for queue, time in jobs
    ]

    settled = with_effects(deliveries, effect([10, 20, 30], [11, 31]))

    assert [each.fate for each in settled] == ["finished", "unknown", "unknown", "unknown", "finished"]


def test_a_scheduler_may_add_a_few_rows_to_the_table_of_an_effect():
    orders = [*range(0, 150, 3), 158, 159]
    invoices = sorted([*(time + 0.1 for time in orders[:-2]), 161, 161, 31, 61])

    (found,) = effects_among({"orders": Activity(orders, held=2), "invoices": Activity(invoices)}, 160, 170)

    assert (found.missing(), found.extras()) == ([], [31, 61])


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ([5], [35, 50], False),
        ([], [35, 50], False),
        ([], [], False),
        ([5, 5.1], [35, 35.1, 50, 50.1], False),
        ([5], [35, 35.1, 50, 50.1], True),
        ([5], range(30, 60, 2), True),
    ],
    ids=["as before", "not seen before", "none", "always two", "in each replica", "far more often"],
)
def test_rows_without_requests_rise_with_more_at_once_or_with_a_far_higher_rate(before, after, expected):
    assert gains_more_rows(before, 20, after, 30) is expected
