"""Which migrations rewrite a table, in a real PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pytest_swarm.checks.schema import migration_watch
from pytest_swarm.checks.schema.probes import ServerProbe
from pytest_swarm.stack.database.servers import DatabaseServer
from tests.cluster.release.local_postgres import PROGRAMS, local_postgres

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.skipif(PROGRAMS is None, reason="needs PostgreSQL")]

TABLES = """
DROP SCHEMA public CASCADE; CREATE SCHEMA public;
CREATE TABLE posts (id int PRIMARY KEY, title varchar(20), price numeric(6, 2));
INSERT INTO posts VALUES (1, 'a', 1), (2, 'b', 2);
CREATE TABLE empty (id int);
CREATE TABLE events (id int, day int) PARTITION BY LIST (day);
CREATE TABLE events_1 PARTITION OF events FOR VALUES IN (1);
CREATE TABLE events_2 PARTITION OF events FOR VALUES IN (2) PARTITION BY LIST (id);
CREATE TABLE events_2_all PARTITION OF events_2 DEFAULT;
INSERT INTO events VALUES (1, 1);
CREATE TABLE visits (id int, day int) PARTITION BY LIST (day);
"""
MIGRATIONS = {
    "ALTER TABLE posts ALTER id TYPE bigint": ["posts"],
    "ALTER TABLE posts ALTER title TYPE varchar(10)": ["posts"],
    "ALTER TABLE posts ADD luck float DEFAULT random()": ["posts"],
    "ALTER TABLE posts ADD twice int GENERATED ALWAYS AS (id * 2) STORED": ["posts"],
    "ALTER TABLE posts RENAME TO articles; ALTER TABLE articles ALTER id TYPE bigint": ["articles"],
    "DELETE FROM posts WHERE id = 1; ALTER TABLE posts ALTER id TYPE bigint": ["posts"],
    "CLUSTER posts USING posts_pkey": ["posts"],
    "ALTER TABLE empty ALTER id TYPE bigint": ["empty"],
    "ALTER TABLE empty ADD number serial": ["empty"],
    "ALTER TABLE empty SET UNLOGGED": ["empty"],
    "ALTER TABLE events ADD number serial": ["events"],
    "ALTER TABLE posts ADD note text, ADD score int NOT NULL DEFAULT 0, ADD seen timestamptz DEFAULT now()": [],
    "ALTER TABLE posts ALTER title TYPE varchar(200), ALTER price TYPE numeric(9, 2)": [],
    "ALTER TABLE posts ALTER title TYPE text, ALTER title SET NOT NULL, DROP price": [],
    "CREATE INDEX ON posts (title); REINDEX TABLE posts; UPDATE posts SET price = 3": [],
    "ALTER TABLE posts RENAME TO old; ALTER TABLE empty RENAME TO posts": [],
    "DROP TABLE empty; CREATE TABLE empty (id bigint)": [],
    "CREATE TABLE new (id int); ALTER TABLE new ALTER id TYPE bigint": [],
    "TRUNCATE posts, empty, events": [],
    "TRUNCATE posts; INSERT INTO posts VALUES (3)": [],
    "TRUNCATE posts; ALTER TABLE posts ALTER id TYPE bigint": [],
    "TRUNCATE events_2": [],
    "CREATE TABLE events_3 PARTITION OF events FOR VALUES IN (3); DROP TABLE events_2": [],
}


@pytest.fixture(scope="module")
def server() -> Iterator[DatabaseServer]:
    with local_postgres() as started:
        yield started


@pytest.mark.parametrize(("migration", "tables"), MIGRATIONS.items())
def test_only_a_copy_of_existing_rows_is_a_rewrite(
    server: DatabaseServer, monkeypatch: pytest.MonkeyPatch, migration: str, tables: list[str]
) -> None:
    monkeypatch.setattr(migration_watch, "_RECOUNT_SECONDS", 0.0)

    def run_sql(statements: str) -> None:
        output = server.container.run([server.client, "-U", "postgres", "-c", statements], {})
        assert output.status == 0, output

    run_sql(TABLES)
    probe = ServerProbe(server, ["postgres"], ())
    watch = migration_watch.MigrationWatch("db", probe)

    watch.count_before()
    run_sql(migration)
    watch.count_after(probe)

    assert [each.table for each in watch.rewritten] == tables
    assert watch.gaps == []
