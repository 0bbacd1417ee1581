"""The rows that a release loses, in a real PostgreSQL and a real MariaDB, and the tables that MariaDB copies."""

from types import SimpleNamespace

import pytest

from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS
from pytest_swarm.checks.schema.lost_values import lost_values
from pytest_swarm.checks.schema.migration_watch import MigrationWatch
from pytest_swarm.checks.schema.probes import ServerProbe
from tests.cluster.release.local_mariadb import SERVER, local_mariadb
from tests.cluster.release.local_postgres import PROGRAMS, local_postgres
from tests.unit.pytest_swarm.checks.schema.releases_of_rows import (
    MIGRATIONS,
    MOVES,
    RELEASES,
    THOUSAND,
    check_migration,
    check_move,
    check_release,
)

pytestmark = [pytest.mark.cluster, pytest.mark.soak]

COPIES = {
    "ALTER TABLE posts MODIFY body mediumtext": ["posts"],
    "ALTER TABLE posts MODIFY id bigint": ["posts"],
    "ALTER TABLE posts MODIFY title varchar(10)": ["posts"],
    "ALTER TABLE posts MODIFY title varchar(30)": [],
    "ALTER TABLE posts MODIFY title varchar(20) NOT NULL": [],
    "ALTER TABLE posts ADD note text, ADD INDEX (title)": [],
    "OPTIMIZE TABLE posts": [],
    "TRUNCATE posts": [],
}


@pytest.fixture(scope="module")
def postgresql():
    if PROGRAMS is None:
        pytest.skip("needs PostgreSQL")
    with local_postgres() as server:

        def run_sql(statements):
            output = server.container.run([server.client, "-U", "postgres", "-c", statements], {})
            assert output.status == 0, output

        latest = {}

        def counts():
            """As in a release, each reading may reuse parts of the one before."""
            nonlocal latest
            latest = ServerProbe(server, ["postgres"], (), latest).counts()
            return latest

        yield run_sql, SimpleNamespace(counts=counts)


@pytest.fixture(scope="module")
def mariadb():
    if SERVER is None:
        pytest.skip("needs MariaDB")
    with local_mariadb() as server:
        yield lambda statements: server.query(f"USE app; {statements}"), ServerProbe(server, ["app"], ())


@pytest.fixture(params=["postgresql", "mariadb"])
def database(request):
    run_sql, probe = request.getfixturevalue(request.param)
    return run_sql, probe.counts


@pytest.mark.parametrize("name", RELEASES)
def test_only_rows_that_a_step_removed_have_vanished(database, name):
    check_release(*database, name)


@pytest.mark.parametrize("name", MIGRATIONS)
def test_only_values_that_are_nowhere_are_lost(database, name):
    check_migration(*database, name)


@pytest.mark.parametrize("name", MOVES)
def test_rows_that_the_new_version_cannot_see_are_stranded(database, name):
    check_move(*database, name)


def test_any_name_and_type_can_be_followed(postgresql, mariadb):
    for (run_sql, probe), mark, binary in ((postgresql, '"', "bytea"), (mariadb, "`", "blob")):
        name = f"{mark}a's {mark}{mark}B{mark}"
        run_sql(f"CREATE TABLE {name} ({name} varchar(9) PRIMARY KEY, data {binary}, at date, more json)")
        run_sql(f"INSERT INTO {name} VALUES ('é', 'x', NULL, '{{}}')")

        (count,) = (each for (_, table), each in probe.counts().items() if table.startswith("a's"))

        assert [list(row)[1:] for row in count.sample.values()] == [["data"]]


def test_a_large_and_wide_table_is_sampled(database):
    run_sql, counts = database
    run_sql(f"CREATE TABLE wide (id int PRIMARY KEY, {', '.join(f'c{n} int' for n in range(199))})")
    run_sql(f"INSERT INTO wide (id, c198) SELECT n, n + 5000 FROM {THOUSAND}")
    before = counts()
    run_sql("UPDATE wide SET c198 = NULL WHERE id BETWEEN 450 AND 550")

    (loss,) = lost_values(before, counts())

    run_sql("DROP TABLE wide")
    assert (loss.column, loss.had) == ("c198", FEWEST_ROWS)


def test_only_a_table_that_was_written_to_is_read_again(postgresql):
    run_sql, probe = postgresql
    run_sql("CREATE TABLE calm (id int PRIMARY KEY, a int); CREATE TABLE busy (LIKE calm INCLUDING ALL)")
    run_sql("INSERT INTO calm VALUES (1, 1); INSERT INTO busy VALUES (1, 1)")
    before = probe.counts()
    run_sql("UPDATE busy SET a = 2")

    after = probe.counts()

    assert after["postgres", "calm"] is before["postgres", "calm"]
    assert after["postgres", "busy"].sample != before["postgres", "busy"].sample


@pytest.mark.parametrize(("migration", "tables"), COPIES.items())
def test_only_a_copy_that_blocks_writes_is_a_rewrite(mariadb, migration, tables):
    run_sql, probe = mariadb
    run_sql("CREATE OR REPLACE TABLE posts (id int PRIMARY KEY, title varchar(20), body text)")
    run_sql("INSERT INTO posts VALUES (1, 'a', 'b')")
    watch = MigrationWatch("db", probe)

    watch.count_before(probe.counts())
    run_sql(migration)
    watch.count_after(probe)

    assert [each.table for each in watch.rewritten] == tables
    assert watch.gaps == []
