"""Queues in SQL that all three kinds of database run, and what the probe sees of them."""

import contextlib
from collections import Counter

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_poller import Poller
from tests.unit.pytest_swarm.checks.schema.releases_of_rows import THOUSAND

JOBS = 5


def failed_jobs(run_sql, plan, table):
    """Fail jobs whose keys lie among those of 1,000 finished rows. Return the counts and the unfollowed tables."""
    run_sql(f"DROP TABLE IF EXISTS jobs; CREATE TABLE jobs {table}")
    run_sql(f"INSERT INTO jobs (id, state) SELECT 2 * n, 'done' FROM {THOUSAND}")
    poller = Poller({"source": plan})
    with contextlib.ExitStack() as stack:
        stack.callback(poller._reset, keeps_client=False)
        poller.report({})
        run_sql(f"INSERT INTO jobs (id, state) SELECT 2 * n + 1, 'waiting' FROM {THOUSAND} WHERE n < {JOBS}")
        poller.report({})
        run_sql("UPDATE jobs SET state = 'failed' WHERE state = 'waiting'")
        tables = poller.report({})["tables"]
        failed = Counter(
            job.queue for table in poller._tables.values() for job in table.jobs() if job.fate is Fate.FAILED
        )
    return failed, [name for name, table in tables.items() if table.may_miss_rows]
