"""Which tables are queues, and which task has taken a job from one."""

import math

from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.sweeps.jobs.brokers.table_queues import GrownTable, KnownRequests, Search, search, state_of
from pytest_swarm.checks.sweeps.jobs.ledger import StackTask
from pytest_swarm.checks.sweeps.jobs.table_workers import Pause, worker_at

TRAFFIC = KnownRequests((0, 100), [(second, second + 0.1) for second in range(100)])
IN_A_REQUEST = 1.05
BETWEEN_REQUESTS = 0.5


def job(enqueued, taken=0.0):
    return Job(1, 1, "jobs", Fate.FINISHED if taken else Fate.WAITING, enqueued, taken, taken)


def table(delay, *, count=5, deletes=True, waiting=0):
    """One row is added each second, and changed or deleted after `delay`."""
    jobs = [job(second, second + delay) for second in range(count)]
    changes = [(each.taken - 0.02, each.taken) for each in jobs]
    return GrownTable([*jobs, *[job(1)] * waiting], Activity(count * deletes, changes))


def found(*tables, traffic=TRAFFIC, has_other_queue=False):
    return search(tables, traffic, has_other_queue=has_other_queue)


def test_a_table_whose_rows_go_without_a_request_is_a_queue():
    assert found(table(BETWEEN_REQUESTS), table(0, count=0, waiting=5)) == Search([0], [])


def test_a_table_that_only_requests_change_is_none():
    assert found(table(IN_A_REQUEST)) == Search([], [0])
    assert found(table(IN_A_REQUEST, count=70)) == Search([], [])


def test_a_change_counts_only_while_all_requests_are_known():
    assert found(table(IN_A_REQUEST), traffic=KnownRequests((50, 60), [])) == Search([], [0])


def test_a_table_that_keeps_most_rows_is_none():
    assert found(table(BETWEEN_REQUESTS, waiting=20)) == Search([], [])


def test_a_single_round_of_a_worker_is_not_enough():
    jobs = [job(second, 5.5) for second in range(5)]

    assert found(GrownTable(jobs, Activity(5, [(5.3, 5.4), (5.4, 5.5)]))) == Search([], [0])


def test_the_rows_that_jobs_work_on_are_not_counted_again():
    orders = table(BETWEEN_REQUESTS, deletes=False)

    assert found(orders) == Search([0], [])
    assert found(orders, table(BETWEEN_REQUESTS)) == Search([1], [])
    assert found(orders, has_other_queue=True) == Search([], [])


def test_a_queue_is_consumed_only_if_a_job_was_taken_in_the_period():
    jobs = [job(1, 2), job(11), job(12)._replace(is_delayed=True)]

    assert state_of(jobs, since=0) == (1, True, True)
    assert state_of(jobs, since=10) == (1, True, False)
    assert state_of(jobs, since=11.5) == (1, False, False)
    assert state_of([*jobs, job(3)._replace(fate=Fate.UNKNOWN)], since=10).is_consumed


OLD = StackTask("old", "worker", "old", started=0, ended=20)
NEW = StackTask("new", "worker", "new", started=15)
COPY = StackTask("copy", "worker", "old", is_copy=True, started=30, ended=50)
TASKS = [OLD, NEW, COPY, StackTask("web", "web", "new")]
PAUSES = [Pause(["worker"], 35, 45)]


def test_a_job_belongs_to_the_only_task_that_could_run():
    assert [worker_at(moment, "worker", TASKS, PAUSES) for moment in (10, 25, 40, 55)] == [OLD, NEW, COPY, NEW]
    assert worker_at(10, "", TASKS, PAUSES) is None


def test_a_job_of_several_possible_tasks_is_lost_only_when_all_have_ended():
    either = worker_at(17, "worker", TASKS, PAUSES)

    assert (either.service, either.version, either.ended) == ("worker", "", math.inf)


def test_a_job_that_may_be_a_copys_ends_with_the_copy():
    either = worker_at(47, "worker", TASKS, PAUSES)

    assert (either.is_copy, either.ended) == (True, COPY.ended)
