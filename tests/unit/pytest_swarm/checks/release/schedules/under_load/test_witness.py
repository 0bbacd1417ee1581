"""The records that the users have created, as a twin returns them at the end."""

import pytest

from pytest_swarm.verdict.model import Safety


def released(stack, before, during, after):
    """Each argument has + for a record that is found, and - for a missing one."""
    return stack(app=lambda _: "Home", read_back=(before, during, after)).release()


def test_records_that_only_the_release_has_lost_fail_it(stack):
    site = released(stack, "+++", "+" * 20 + "------++", "+++")

    (problem,) = site.problems
    assert site.rollout is Safety.UNSAFE
    assert problem.title == "Records that POST /notes created during the release can no longer be read"
    assert "6 of 28 records" in str(problem)


def test_a_single_missing_record_is_only_a_note(stack):
    site = released(stack, "+++", "+++++-++++", "+++")

    assert site.problems == []
    assert "1 of 10 records" in site.audit.limits[0]


@pytest.mark.parametrize(
    "records",
    [("+++", "++++++", "+++"), ("---", "------", "+++"), ("+++", "------", "---"), ("+-+", "------", "+++")],
    ids=["all found", "they expire", "the list has pages", "users delete some"],
)
def test_a_route_that_also_misses_other_records_is_no_witness(stack, records):
    assert released(stack, *records).rollout is Safety.SAFE
