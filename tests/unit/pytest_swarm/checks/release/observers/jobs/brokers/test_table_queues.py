"""Which tables are queues, and which task has taken a job from one."""

import math

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.brokers.table_queues import queues_among, state_of
from pytest_swarm.checks.release.observers.jobs.ledger import StackTask
from pytest_swarm.checks.release.observers.jobs.table_workers import Pause, worker_at


def job(enqueued, taken=0.0):
    return Job(1, 1, "jobs", Fate.FINISHED if taken else Fate.WAITING, enqueued, taken, taken)


DELETING = Activity(deleted=3, held=3, drained=3, shows_outcomes=True)
KEEPING = DELETING._replace(deleted=0, changed_columns=3)


def found(*, has_other_queue=False, **tables):
    return queues_among(tables, has_other_queue=has_other_queue)


def test_a_table_that_requests_drain_or_that_keeps_most_rows_is_no_queue():
    assert found(carts=DELETING._replace(changes_in_pause=True), orders=DELETING._replace(held=20)) == []


def test_the_rows_that_jobs_work_on_are_no_queue():
    assert found(orders=KEEPING._replace(shows_outcomes=False)) == []
    assert found(orders=KEEPING, has_other_queue=True) == []
    assert found(orders=KEEPING, jobs=DELETING, mails=DELETING) == ["jobs", "mails"]
    assert found(orders=KEEPING._replace(changed_columns=1), jobs=KEEPING) == ["jobs"]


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
