"""A sweep of a large file runs every task, or has no result."""

from __future__ import annotations

import pytest

from pytest_swarm.load.sweep_channel import SweepTooLong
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


def sweeps(folder, limit, fails=False, factor=1):
    """Return the second of two sweeps."""
    source = CLERK.format(limit=limit, fails=fails)
    with serving() as server, running(folder, source, server, only_sweeps=True, limit_factor=factor) as order:
        order(cohorts=["a"])
        return order(cohorts=["a"])


def saves(result):
    return [step for step in result.steps if step.task.startswith("Clerk.save")]


def test_late_in_a_sweep_a_user_does_not_think_after_its_last_request(tmp_path):
    first, *later = saves(sweeps(tmp_path, "visitor._PATIENT_SECONDS = 0.19"))

    assert first.ended - first.began >= 0.2
    assert len(later) == 4
    assert min(step.ended - step.began for step in later) < 0.2


def test_a_user_gives_up_only_once_its_failing_tasks_have_taken_long(tmp_path):
    result = sweeps(tmp_path, "visitor.FAILING_SECONDS = 0.1", fails=True)

    assert len(saves(result)) == 1
    assert "skipped its remaining tasks" in result.reached_limit


def test_a_sweep_that_reaches_its_limit_has_no_result(tmp_path):
    with pytest.raises(SweepTooLong, match="a sweep took over"):
        sweeps(tmp_path, "sweeper.SWEEP_SECONDS = 0.3")


def test_the_factor_raises_the_limits_of_a_task_and_of_the_sweep(tmp_path):
    result = sweeps(tmp_path, "sweeper.SWEEP_SECONDS = visitor.TASK_SECONDS = 0.1", factor=300)

    assert [step.is_cut for step in saves(result)] == [False] * 5
