"""A moment is an interval, so one may certainly or only possibly come before another."""

import math

import pytest

from pytest_swarm.checks.policy.moments import CERTAINLY, POSSIBLY, Moment


def test_a_period_shifts_both_ends():
    assert Moment(1.0, 2.0).plus(5.0) == Moment(6.0, 7.0)


@pytest.mark.parametrize(
    ("time", "other", "is_certain", "is_possible"),
    [
        (9.0, Moment(10.0, 20.0), True, True),
        (10.0, Moment(10.0, 20.0), False, True),
        (18.0, Moment(10.0, 20.0), False, False),
        (15.0, Moment(10.0, math.inf), False, False),
    ],
    ids=["before", "without polls", "within the precision of a poll", "after the last poll"],
)
def test_only_a_time_without_polls_leaves_the_order_open(time, other, is_certain, is_possible):
    moment = Moment(time, time)

    assert (CERTAINLY.is_before(moment, other), POSSIBLY.is_before(moment, other)) == (is_certain, is_possible)
