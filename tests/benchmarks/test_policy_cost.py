"""The CPU time of the checker of the update policy, by the number of tasks."""

import dataclasses
import gc
import statistics
import time

import pytest

from pytest_swarm.checks.policy.checker import check_history
from tests.benchmarks.result_log import print_uncaptured
from tests.unit.pytest_swarm.checks.policy.histories import POLICY, in_batches

pytestmark = pytest.mark.benchmark

TASKS = (100, 1_000, 10_000)
REPEATS = 9


def correct(tasks):
    return in_batches(tasks // 2, 5)


def broken(tasks):
    """All slots are replaced at once, although the parallelism is 1."""
    history = in_batches(tasks // 2, tasks)
    return dataclasses.replace(
        history, revisions=[dataclasses.replace(each, policy=POLICY) for each in history.revisions]
    )


def seconds_of(history, calls):
    """The collector is off, because its cost depends on the rest of the process."""
    gc.collect()
    gc.disable()
    try:
        started = time.process_time()
        for _ in range(calls):
            check_history(history, ())
        return (time.process_time() - started) / calls
    finally:
        gc.enable()


@pytest.mark.parametrize("build", [correct, broken])
def test_ten_times_the_tasks_cost_at_most_twelve_times_as_much(build, request):
    histories = {tasks: build(tasks) for tasks in TASKS}
    turns = [[seconds_of(histories[tasks], TASKS[-1] // tasks) for tasks in TASKS] for _ in range(REPEATS)]

    seconds = [statistics.median(column) for column in zip(*turns, strict=True)]
    ratios = [statistics.median(turn[step + 1] / turn[step] for turn in turns) for step in range(len(TASKS) - 1)]
    costs = ", ".join(f"{tasks} tasks: {1000 * cost:.1f} ms" for tasks, cost in zip(TASKS, seconds, strict=True))
    print_uncaptured(
        request.config, f"{build.__name__}: {costs}; ratios {', '.join(f'{ratio:.1f}' for ratio in ratios)}"
    )
    assert max(ratios) <= 12
