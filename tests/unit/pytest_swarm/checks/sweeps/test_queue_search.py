"""What the verdict says of a worker without counted jobs."""

from types import SimpleNamespace

import pytest

from pytest_swarm.checks.sweeps.jobs.brokers.broker_probe import Report
from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.sweeps.jobs.brokers.table_queues import KnownRequests, RequestSpan
from pytest_swarm.checks.sweeps.jobs.brokers.table_watch import TableWatch, _Database
from pytest_swarm.checks.sweeps.queue_search import why_uncounted

JOBS = {second: Job(second, second, "jobs", Fate.FINISHED, second, second + 0.5, second + 0.5) for second in range(5)}
DRAINING = {"jobs": Activity(5, [(job.taken, job.taken) for job in JOBS.values()], [], 0)}


def searched(report, *requests):
    tables = TableWatch(None, None)
    tables._probes[_Database("db", "")] = SimpleNamespace(request=lambda _: report, jobs=JOBS, close=lambda: None)
    tables.is_searching = True
    tables.search(KnownRequests((0, 9), requests), has_other_queue=False)
    tables.end_search()
    return tables


@pytest.mark.parametrize(
    ("report", "reason"),
    [
        (Report(), "no job of worker was seen"),
        (Report(tables=DRAINING), "the jobs of worker were not counted: jobs may hold them"),
        (Report(unfollowed=["mails"]), "new rows of mails can be missed"),
    ],
)
def test_a_search_without_a_queue_says_what_it_could_not_tell(report, reason):
    tables = searched(report, RequestSpan((0, 9), "POST"))

    assert reason in why_uncounted("worker", tables, table_worker="")
    assert tables.problems == {}


def test_a_queue_that_shows_only_some_jobs_is_a_problem():
    tables = searched(Report(tables=DRAINING, unfollowed=["jobs"]))

    assert (tables.names, list(tables.problems)) == (["jobs"], ["db"])
