"""The probe of table queues reads a real PostgreSQL and a real MariaDB through one client each."""

import contextlib

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe import table_sources
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import LastRows
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_sources import ServerSource
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import lasting_client
from pytest_swarm.checks.schema.table_use import UseCounter
from pytest_swarm.stack.database.logins import POSTGRES
from tests.cluster.release.local_mariadb import SERVER, local_mariadb
from tests.cluster.release.local_postgres import PROGRAMS, local_postgres
from tests.unit.pytest_swarm.checks.release.observers.jobs.brokers.queue_tables import JOBS, failed_jobs

pytestmark = [pytest.mark.cluster, pytest.mark.soak]


@pytest.fixture(scope="module", params=["postgresql", "mariadb"])
def server(request):
    is_postgres = request.param == "postgresql"
    if (PROGRAMS if is_postgres else SERVER) is None:
        pytest.skip(f"needs {request.param}")
    with local_postgres() if is_postgres else local_mariadb() as running:
        yield running


@pytest.fixture
def run_sql(server):
    def run(statements):
        if server.dialect == POSTGRES:
            assert server.container.run([server.client, "-U", "postgres", "-c", statements], {}).status == 0
        else:
            server.query(f"USE app; SET sql_mode = ANSI_QUOTES; {statements}")

    return run


@pytest.fixture
def plan(server):
    command, environment = lasting_client(server, "")
    if server.dialect != POSTGRES:
        command.insert(1, "--no-defaults")
    return {"dialect": server.dialect, "command": command, "environment": environment | server.container.address}


@pytest.fixture
def source(plan):
    with contextlib.closing(ServerSource(plan)) as opened:
        yield opened


def test_a_table_is_read_when_it_has_changed(run_sql, source):
    run_sql("CREATE TABLE jobs (id int PRIMARY KEY, line text, run_at date); CREATE VIEW seen AS SELECT 1 AS id")
    assert source.read(["jobs", "seen"]) == {"jobs": LastRows({}, is_whole=True)}

    run_sql("INSERT INTO jobs VALUES (9, 'a,\nb', NULL), (10, 'end', '2027-01-01')")
    assert list(source.read(["jobs"])["jobs"].rows.values()) == [
        {"id": "10", "line": "end", "run_at": "2027-01-01"},
        {"id": "9", "line": "a,\nb", "run_at": ""},
    ]
    assert source.read(["jobs"]) == {}

    run_sql("DELETE FROM jobs")
    assert source.read(["jobs"]) == {"jobs": LastRows({}, is_whole=True)}


def test_any_name_and_key_can_be_read(run_sql, source):
    run_sql("""CREATE TABLE "a's ""B" ("x;y" varchar(9), ":z" int, data json, PRIMARY KEY (":z", "x;y"))""")
    run_sql("""INSERT INTO "a's ""B" VALUES ('a', 1, '{}'), ('b', 1, NULL)""")

    assert len(source.read(None)["a's \"B"].rows) == 2


def test_a_table_with_200_columns_is_read(run_sql, source):
    run_sql(f"CREATE TABLE wide (id int PRIMARY KEY, {', '.join(f'c{n} int' for n in range(199))})")
    run_sql("INSERT INTO wide (id, c198) VALUES (1, 7)")

    assert [row["c198"] for row in source.read(["wide"])["wide"].rows.values()] == ["7"]


def test_polls_are_not_the_applications_reads(server, run_sql, plan):
    if server.dialect != POSTGRES:
        pytest.skip("MariaDB counts every connection")
    run_sql("CREATE TABLE invoices (id int PRIMARY KEY)")
    counter = UseCounter(server, "postgres", ["invoices"], ())
    counter.start()

    with contextlib.closing(ServerSource(plan)) as source:
        assert "invoices" in source.read(["invoices"])
    counter.stop(may_wait=True)
    counter.settle()

    assert counter.use_of("invoices").read is False


def test_a_failed_query_empties_no_table_and_hides_no_other(run_sql, source):
    run_sql("CREATE TABLE altered (id int PRIMARY KEY, a int); CREATE TABLE other (id int PRIMARY KEY)")
    source.read(None)

    run_sql("ALTER TABLE altered DROP a; INSERT INTO altered VALUES (1); INSERT INTO other VALUES (1)")

    assert list(source.read(["altered", "other"])) == ["other"]


@pytest.mark.parametrize(
    ("table", "whole_rows", "expected"),
    [
        ("(id varchar(9) PRIMARY KEY, state text)", 2000, ({"jobs": JOBS}, [])),
        ("(id varchar(9) PRIMARY KEY, state text)", 500, ({"jobs": 2}, ["jobs"])),
        ("(id int, state text)", 2000, ({"jobs": JOBS}, [])),
        ("(id int, state text)", 500, ({}, ["jobs"])),
        ("(data json, id int, state text)", 2000, ({}, ["jobs"])),
    ],
    ids=["random key", "random key, too large", "no key", "no key, too large", "no distinct first column"],
)
def test_every_job_is_seen_or_its_table_is_named(run_sql, plan, monkeypatch, table, whole_rows, expected):
    monkeypatch.setattr(table_sources, "_WHOLE_ROWS", whole_rows)

    assert failed_jobs(run_sql, plan, table) == expected
