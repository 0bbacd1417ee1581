"""The time of one reading of a database's rows, by the size of its table. A row has about 100 bytes."""

from __future__ import annotations

import dataclasses
import statistics
import time
from collections.abc import Callable, Mapping

import pytest

from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS
from pytest_swarm.checks.schema.probes import DatabaseProbe, ServerProbe, SqliteProbe
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.stack.database.schemas import task_container
from tests.benchmarks.result_log import print_uncaptured
from tests.cluster.release.local_mariadb import SERVER, local_mariadb
from tests.cluster.release.local_postgres import PROGRAMS, local_postgres

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(600)]

REPEATS = 5
SMALL = 100_000
LARGE = 1_000_000
TABLE = "CREATE TABLE events (id integer PRIMARY KEY, body varchar(90), amount integer)"
BODY = "x" * 90
SQLITE_SCRIPT = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])"


def statements(numbers: str) -> str:
    """`numbers` is a query with one column, `n`."""
    return f"{TABLE}; INSERT INTO events SELECT n, '{BODY}', n FROM ({numbers}) numbers"


def seconds_of(probe: DatabaseProbe) -> float:
    """Time one reading, and check that it has followed the rows."""
    started = time.perf_counter()
    (count,) = probe.counts().values()
    seconds = time.perf_counter() - started
    assert count.rows in (SMALL, LARGE)
    assert len(count.sample or ()) >= len(count.newest or ()) == FEWEST_ROWS
    return seconds


def growth(config: pytest.Config, name: str, probes: Mapping[int, DatabaseProbe]) -> float:
    """Return the ratio of the medians. The sizes alternate, so that a busy machine slows both alike."""
    rounds = [{rows: seconds_of(probe) for rows, probe in probes.items()} for _ in range(REPEATS)]
    small, large = (statistics.median(times[rows] for times in rounds) for rows in (SMALL, LARGE))
    print_uncaptured(config, f"{name}: {small:.3f} s for {SMALL:,} rows, {large:.3f} s for {LARGE:,}")
    return large / small


@pytest.mark.skipif(PROGRAMS is None, reason="needs PostgreSQL")
def test_postgresql_reads_ten_times_the_rows_in_at_most_ten_times_as_long(pytestconfig: pytest.Config) -> None:
    with local_postgres() as small, local_postgres() as large:
        probes = {}
        for rows, server in ((SMALL, small), (LARGE, large)):
            sql = statements(f"SELECT generate_series(1, {rows}) AS n")
            output = server.container.run([server.client, "-U", "postgres", "-c", sql], {}, 120)
            assert output.status == 0, output
            probes[rows] = ServerProbe(server, ["postgres"], ())

        assert growth(pytestconfig, "PostgreSQL", probes) <= LARGE / SMALL


@pytest.mark.skipif(SERVER is None, reason="needs MariaDB")
def test_mariadb_reads_ten_times_the_rows_in_at_most_ten_times_as_long(pytestconfig: pytest.Config) -> None:
    with local_mariadb() as small, local_mariadb() as large:
        probes = {}
        for rows, server in ((SMALL, small), (LARGE, large)):
            server.query("USE app; " + statements(f"SELECT seq AS n FROM seq_1_to_{rows}"))
            probes[rows] = ServerProbe(server, ["app"], ())

        assert growth(pytestconfig, "MariaDB", probes) <= LARGE / SMALL


def test_sqlite_reads_ten_times_the_rows_in_at_most_ten_times_as_long(
    pytestconfig: pytest.Config, swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    service = deploy(replicas=1, volumes=["data:/data"])
    (task,) = swarm.api.tasks(filters={"service": service.id})
    node = swarm.node_of(task)
    container = task_container("web", node, task)
    (mount,) = (mount for mount in container.details["Mounts"] if mount["Destination"] == "/data")
    for rows in (SMALL, LARGE):
        numbers = f"WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT {rows}) SELECT n FROM s"
        node.run_command(["python3", "-c", SQLITE_SCRIPT, f"{mount['Source']}/{rows}.db", statements(numbers)])
    on_node = {rows: SqliteProbe(container, [f"/data/{rows}.db"]) for rows in (SMALL, LARGE)}
    without_node = dataclasses.replace(container, node=None)
    downloaded = {rows: SqliteProbe(without_node, [f"/data/{rows}.db"]) for rows in (SMALL, LARGE)}

    assert on_node[SMALL].counts() == downloaded[SMALL].counts()
    growth(pytestconfig, "SQLite, downloaded as from a plain engine", downloaded)
    assert growth(pytestconfig, "SQLite", on_node) <= LARGE / SMALL
