"""A page that is gone fails a release only while something still links to it."""

import pytest

from pytest_swarm.analysis.audits.release.observations import Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.crawl.generated_rows import GeneratedControl
from swarm_loadgen.sweep.messages import Generated
from tests.unit.pytest_swarm.books import record


def failures_after(status, *, is_offered):
    """Return the weights of the failures of a page that has worked on the old version."""
    worked = record(1).altered(path="/about", status=200)
    control = GeneratedControl([Generated(worked), Generated(worked)], status_only=True)
    failed = record(2, "http-error").altered(path="/about", status=status)
    rows = control.observe(State.NEW, [Generated(failed, is_offered=is_offered)])
    return [row.weight for row in rows if row.symptom]


@pytest.mark.parametrize("status", [404, 405, 410])
def test_a_page_may_be_removed_together_with_its_links(status):
    assert failures_after(status, is_offered=False) == []
    assert failures_after(status, is_offered=True) == [Weight.SAMPLE]


def test_a_page_that_crashes_fails_even_without_a_link():
    assert failures_after(500, is_offered=False) == [Weight.SAMPLE]
