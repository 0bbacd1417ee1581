"""A sweep of a large file runs every task, or has no result."""

from __future__ import annotations

import pytest

from pytest_swarm.load.sweep_channel import SweepFailed
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import running, serving

pytestmark = pytest.mark.integration

CLERK = """
import time
from swarm_loadgen.sweep import sweeper, visitor
{limit}
runs = []
def saving(number):
    def save(self):
        runs.append(number)
        self.client.post("/early" if {fails} and len(runs) > 5 else "/write")
        time.sleep(0.2)
    save.__name__ = f"save{{number}}"
    return save
class Clerk(HttpUser):
    tasks = [saving(number) for number in range(5)]
"""


def sweeps(folder, limit, fails=False):
    """Return the clerk's steps in the second of two sweeps."""
    source = CLERK.format(limit=limit, fails=fails)
    with serving() as server, running(folder, source, server, only_sweeps=True) as order:
        order(cohorts=["a"])
        return [step for step in order(cohorts=["a"]).steps if step.task.startswith("Clerk.save")]


def test_late_in_a_sweep_a_user_does_not_think_after_its_last_request(tmp_path):
    first, *later = sweeps(tmp_path, "visitor._PATIENT_SECONDS = 0.19")

    assert first.ended - first.began >= 0.2
    assert len(later) == 4
    assert min(step.ended - step.began for step in later) < 0.2


def test_a_user_gives_up_only_once_its_failing_tasks_have_taken_long(tmp_path):
    assert len(sweeps(tmp_path, "visitor.FAILING_SECONDS = 0.1", fails=True)) == 1


def test_a_sweep_that_reaches_its_limit_has_no_result(tmp_path):
    with pytest.raises(SweepFailed, match="a sweep has reached its limit"):
        sweeps(tmp_path, "sweeper.SWEEP_SECONDS = 0.3")
