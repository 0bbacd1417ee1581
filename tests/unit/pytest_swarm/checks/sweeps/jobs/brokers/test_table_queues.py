"""Which tables are queues, and which task has taken a job from one."""

import math

import pytest

from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.sweeps.jobs.brokers.table_queues import (
    GrownTable,
    KnownRequests,
    RequestSpan,
    Search,
    search,
    state_of,
)
from pytest_swarm.checks.sweeps.jobs.ledger import StackTask
from pytest_swarm.checks.sweeps.jobs.table_workers import Pause, worker_at

ORDERS = [RequestSpan((second, second + 0.1), "POST") for second in range(100)]
TRAFFIC = KnownRequests((0, 100), ORDERS)
IN_A_REQUEST = 1.05
BETWEEN_REQUESTS = 0.5


def job(enqueued, taken=0.0):
    return Job(1, 1, "jobs", Fate.FINISHED if taken else Fate.WAITING, enqueued, taken, taken)


def table(delay, *, count=5, deletes=True, waiting=0, first=0.0, shows_ends=True, columns=1):
    """One row is added each second, and changed or deleted after `delay`."""
    jobs = [job(first + second, first + second + delay) for second in range(count)]
    if not shows_ends:
        jobs = [each._replace(fate=Fate.UNKNOWN, ended=0.0) for each in jobs]
    changes = [(each.taken - 0.02, each.taken) for each in jobs]
    additions = [(each.enqueued, each.enqueued + 0.02) for each in jobs]
    return GrownTable([*jobs, *[job(1)] * waiting], Activity(count * deletes, changes, additions, columns))


def found(*tables, traffic=TRAFFIC, has_other_queue=False):
    return search(tables, traffic, has_other_queue=has_other_queue)


def decided(*queues):
    return Search(list(queues), [], needs_time=False)


UNDECIDED = Search([], [0], needs_time=True)


def test_a_table_whose_rows_go_without_a_request_is_a_queue():
    assert found(table(BETWEEN_REQUESTS), table(0, count=0, waiting=5)) == decided(0)


def test_a_table_that_changes_only_during_requests_stays_undecided():
    assert found(table(IN_A_REQUEST)) == UNDECIDED
    assert found(table(IN_A_REQUEST, count=70)) == Search([], [0], needs_time=False)


def test_a_change_counts_only_while_all_requests_are_known():
    assert found(table(IN_A_REQUEST), traffic=KnownRequests((50, 60), [])) == UNDECIDED


def test_a_table_that_keeps_most_rows_is_none():
    assert found(table(BETWEEN_REQUESTS, waiting=20)) == decided()


def test_a_single_round_of_a_worker_is_not_enough():
    jobs = [job(second, 5.5) for second in range(5)]

    assert found(GrownTable(jobs, Activity(5, [(5.3, 5.4), (5.4, 5.5)], [], 0))) == UNDECIDED


@pytest.mark.parametrize(("method", "expected"), [("WS", decided(0)), ("GET", decided(0)), ("POST", UNDECIDED)])
def test_an_open_stream_hides_no_queue_but_a_slow_write_does(method, expected):
    traffic = KnownRequests((0, 100), [*ORDERS, RequestSpan((0, 100), method)])

    assert found(table(BETWEEN_REQUESTS), traffic=traffic) == expected


def test_a_stream_that_may_add_the_rows_may_also_change_them():
    traffic = KnownRequests((0, 100), [*ORDERS, RequestSpan((0, 100), "WS")])

    assert found(table(0.3, first=0.3), traffic=traffic) == UNDECIDED


def test_a_stream_may_change_a_row_when_it_closes():
    streams = [RequestSpan((second - 2, second + BETWEEN_REQUESTS), "GET") for second in range(5)]

    assert found(table(BETWEEN_REQUESTS), traffic=KnownRequests((0, 100), ORDERS + streams)) == UNDECIDED


def test_the_rows_that_jobs_work_on_are_not_counted_again():
    orders = table(BETWEEN_REQUESTS, deletes=False)

    assert found(orders) == decided(0)
    assert found(orders, table(BETWEEN_REQUESTS)) == decided(1)
    assert found(orders, has_other_queue=True) == decided()


@pytest.mark.parametrize(
    "orders",
    [
        table(BETWEEN_REQUESTS, deletes=False, shows_ends=False, columns=5),
        table(BETWEEN_REQUESTS + 1, deletes=False, shows_ends=False, first=-1),
        table(BETWEEN_REQUESTS, deletes=False),
    ],
    ids=["without outcomes", "added earlier", "with outcomes"],
)
def test_a_queue_that_keeps_its_rows_is_told_from_the_rows_that_its_jobs_change(orders):
    jobs = table(BETWEEN_REQUESTS, deletes=False, columns=3)

    assert (found(orders, jobs), found(jobs, orders)) == (decided(1), decided(0))


def test_the_search_waits_for_the_table_that_is_more_like_a_queue():
    orders = table(BETWEEN_REQUESTS, deletes=False, shows_ends=False)

    assert found(orders, table(IN_A_REQUEST, deletes=False)) == Search([0], [1], needs_time=True)


@pytest.mark.parametrize("shows_ends", [True, False])
def test_two_queues_with_jobs_of_their_own_both_count(shows_ends):
    mails = table(0.8, deletes=False, shows_ends=shows_ends)
    reports = table(0.3, deletes=False, shows_ends=shows_ends, first=0.4)

    assert found(mails, reports) == decided(0, 1)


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
