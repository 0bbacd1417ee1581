"""The ledger says only what the brokers' latest read has shown."""

from types import SimpleNamespace
from unittest import mock

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs import job_watch
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.ledger import StackTask


def test_a_job_that_was_open_at_the_last_read_does_not_become_overdue_afterwards(monkeypatch):
    workers = {"new": StackTask("new", "worker", "new")}
    tasks = mock.Mock(tasks=workers, clients=workers, mentions={})
    clock = mock.Mock()
    monkeypatch.setattr(job_watch, "ReleaseTasks", lambda _: tasks)
    monkeypatch.setattr(job_watch, "clock", clock)
    jobs = [
        ("redis", Job(1, 1, "mail", Fate.FINISHED, 1.0, 1.0, 2.0)),
        ("redis", Job(2, 2, "mail", Fate.RUNNING, 20.0, 20.0, consumer="new")),
    ]
    brokers = SimpleNamespace(jobs=lambda: jobs, consumers=dict, services=set())
    watch = job_watch.JobWatch(None, brokers, lambda moment: State.OLD if moment < 10 else State.NEW)

    clock.now.return_value = 21.0
    watch.refresh()
    clock.now.return_value = 60.0

    assert watch.overdue() == []
    watch.refresh()
    assert [each.job.number for each in watch.overdue()] == [2]


def test_a_later_step_sees_the_jobs_that_the_ended_ledger_leaves_out(monkeypatch):
    monkeypatch.setattr(job_watch, "ReleaseTasks", lambda _: mock.Mock(tasks={}, clients={}, mentions={}))
    monkeypatch.setattr(job_watch, "clock", SimpleNamespace(now=lambda: 10.0))
    jobs = [("redis", Job(1, 1, "mail", Fate.WAITING, 20.0))]
    brokers = SimpleNamespace(jobs=lambda: jobs, consumers=dict, services=set())
    watch = job_watch.JobWatch(None, brokers, lambda _: State.NEW)
    watch.end()

    assert [each.job.number for each in watch.continued().refresh()] == [1]
    assert watch.refresh() == []


def test_a_job_that_was_running_at_the_end_of_the_ledger_stays_so(monkeypatch):
    monkeypatch.setattr(job_watch, "ReleaseTasks", lambda _: mock.Mock(tasks={}, clients={}, mentions={}))
    fates = [Fate.RUNNING, Fate.FINISHED]
    brokers = SimpleNamespace(consumers=dict, services=set())
    brokers.jobs = lambda: [("redis", Job(1, 1, "mail", fates.pop(0), 1.0, 2.0))]
    watch = job_watch.JobWatch(None, brokers, lambda _: State.NEW)

    watch.end()
    watch.end()

    assert [each.job.fate for each in watch.deliveries] == [Fate.RUNNING]
