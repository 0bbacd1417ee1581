"""Workers that take turns send exactly what one process would."""

from __future__ import annotations

import pytest

from swarm_loadgen.record_files import RequestBudget
from swarm_loadgen.share import Share


@pytest.mark.parametrize("count", [1, 2, 3, 7])
@pytest.mark.parametrize("total", [1, 2, 7, 100])
def test_the_budgets_hold_each_number_once(count: int, total: int) -> None:
    budgets = [RequestBudget(total, Share(index, count)) for index in range(count)]

    numbers = [number for budget in budgets for number in iter(budget.take, None)]

    assert sorted(numbers) == list(range(1, total + 1))
    assert sum(budget.total for budget in budgets) == total


def test_a_budget_that_ends_early_names_only_its_own_numbers() -> None:
    budget = RequestBudget(10, Share(1, 3))
    assert budget.take() == 2

    assert budget.untaken() == [5, 8]


def test_a_cancelled_budget_has_no_unsent_requests() -> None:
    budget = RequestBudget(10)
    budget.take()

    budget.cancel()

    assert (budget.take(), budget.untaken(), budget.total) == (None, [], 1)


def test_turns_alternate_evenly_whenever_each_worker_starts() -> None:
    starts = [7.31, 7.02, 9.45]

    turns = [start + Share(index, 3).seconds_until_turn(start, 0.1) for index, start in enumerate(starts)]

    assert turns == pytest.approx([7.5, 7.3, 9.5])


def test_no_turn_is_before_the_schedule_begins() -> None:
    assert Share(1, 2).seconds_until_turn(-5.0, 0.1) == pytest.approx(5.1)
