"""A job is done only when all of its rows have been written."""

import pytest

from pytest_swarm.checks.release.observers.effects.effects import JobEffect


@pytest.mark.parametrize("ratio", [1, 2, 3])
def test_a_job_is_missing_until_its_last_row_is_written(ratio):
    def missing(written):
        return JobEffect("orders", "items", ratio, rows=[1.0, 5.0], effects=[2.0] * ratio + [6.0] * written).missing()

    assert [missing(written) for written in range(ratio + 1)] == [[5.0]] * ratio + [[]]


def test_a_partial_job_counts_beside_one_without_any_row():
    effect = JobEffect("orders", "items", 2, rows=[1.0, 5.0], effects=[6.0])

    assert effect.missing() == [1.0, 5.0]
