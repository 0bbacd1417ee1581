"""What drivers, fixtures and triggers make of the replay, on real servers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.statements import replay
from pytest_swarm.checks.statements.log_formats import LoggedQuery
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.stack.database.logins import MYSQL, POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer
from tests.cluster.release.test_plain_databases import start as start
from tests.cluster.release.test_sql_replay import server as server

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]


class Case(NamedTuple):
    suite: Sequence[str]
    migration: Sequence[str]
    schema: Sequence[str] = ()
    """In addition to `TABLES`."""


TABLES = ["CREATE TABLE t (id serial PRIMARY KEY, a varchar(99), n int, version int)", "CREATE TABLE u (n int, m int)"]
ROW = "INSERT INTO t (a, n) VALUES ('hunter2', 1)"
SAME_LETTERS = ["INSERT INTO t (a) VALUES ('Ann')", "INSERT INTO t (a) VALUES ('ann')"]
NEW_COLUMN = "ALTER TABLE t ADD m int NOT NULL"
DUMP = ["DROP TABLE IF EXISTS t", TABLES[0], "INSERT INTO schema_migrations VALUES (1)"]
DROP_IN_SAVEPOINT = ["BEGIN", "SAVEPOINT s", "SELECT n FROM t", "DROP TABLE u"]
REQUIRED = ["ALTER TABLE t ALTER a SET NOT NULL"]


def trigger(when: str, body: str) -> list[str]:
    return [
        f"CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN NEW; END$$",
        f"CREATE TRIGGER f {when} INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()",
    ]


BREAKING = {
    POSTGRES: {
        "typed NULL": Case([ROW, "UPDATE t SET a=NULL::CHARACTER VARYING(99) WHERE t.id = 1"], REQUIRED),
        "optimistic lock": Case([ROW, "update t t1_0 set a=NULL, version = version + 1 where t1_0.id=1"], REQUIRED),
        "fixtures": Case([f"DELETE FROM t; {ROW}", "UPDATE t SET a = NULL WHERE id = 1"], REQUIRED),
        "INSERT SELECT": Case(["INSERT INTO u VALUES (1, 1)", "INSERT INTO t (n) SELECT n FROM u"], [NEW_COLUMN]),
        "untyped parameters": Case(
            ["UPDATE t SET n = CASE WHEN id = '1' THEN '2' ELSE '3' END"], ["ALTER TABLE t DROP n"]
        ),
        "audit trigger": Case([ROW], [NEW_COLUMN], trigger("AFTER", "INSERT INTO u SELECT count(*) FROM t")),
        "schema dump before each test": Case([*DUMP, ROW, *DUMP, "SELECT n FROM t"], ["ALTER TABLE t DROP a"]),
        "trigger without a lookup": Case([ROW], [NEW_COLUMN], trigger("BEFORE", "PERFORM extract(epoch FROM now())")),
        "savepoint before a dropped table": Case(
            [*DROP_IN_SAVEPOINT, "RELEASE s", ROW, "ROLLBACK"], ["ALTER TABLE t DROP a"]
        ),
        "moved table": Case(
            [ROW], ["ALTER TABLE t SET SCHEMA archive"], ["CREATE SCHEMA archive", "CREATE TABLE archive.v (n int)"]
        ),
        "path in the connection's options": Case(
            ["SELECT n FROM v"], ["ALTER TABLE s.v DROP n"], ["CREATE SCHEMA s", "CREATE TABLE s.v (n int, m int)"]
        ),
        "schema of one test": Case(["SET search_path TO worker", ROW], [NEW_COLUMN]),
        "upsert": Case(
            [ROW, "INSERT INTO t (id, a) VALUES (1, 'b') ON CONFLICT (id) DO UPDATE SET a = NULL"], REQUIRED
        ),
        "DEFAULT after WITH": Case([ROW, "WITH x AS (SELECT 1e-09) UPDATE t SET a = DEFAULT WHERE id = 1"], REQUIRED),
        "deferred constraint": Case(
            ["BEGIN", ROW, ROW, "COMMIT"], ["ALTER TABLE t ADD UNIQUE (a) DEFERRABLE INITIALLY DEFERRED"]
        ),
        "materialized view": Case(
            [ROW, "REFRESH MATERIALIZED VIEW v"],
            ["DROP MATERIALIZED VIEW v"],
            ["CREATE MATERIALIZED VIEW v AS SELECT n FROM t"],
        ),
        "cursor": Case(["BEGIN", "DECLARE c CURSOR FOR SELECT a FROM t", "COMMIT"], ["ALTER TABLE t DROP a"]),
        "key without case": Case(
            SAME_LETTERS,
            ["ALTER TABLE t ALTER a TYPE citext"],
            ["CREATE EXTENSION citext", "ALTER TABLE t ADD UNIQUE (a)"],
        ),
        "trigger that quotes": Case(
            ["""INSERT INTO t (a) VALUES ('{"url": "it''s hunter2"}')"""],
            trigger("BEFORE", "RAISE EXCEPTION 'bad value %', NEW.a::json ->> 'url'"),
        ),
    },
    MYSQL: {
        "optimistic lock": Case(
            [ROW, "UPDATE t SET a = NULL, version = version + 1 WHERE id = 1"], ["ALTER TABLE t MODIFY a text NOT NULL"]
        ),
        "audit trigger": Case(
            [ROW], [NEW_COLUMN], ["CREATE TRIGGER f AFTER INSERT ON t FOR EACH ROW SET @n = (SELECT count(*) FROM u)"]
        ),
        "key without case": Case(
            SAME_LETTERS,
            ["ALTER TABLE t MODIFY a varchar(99) COLLATE utf8mb4_unicode_ci"],
            ["ALTER TABLE t MODIFY a varchar(99) COLLATE utf8mb4_bin UNIQUE"],
        ),
        "trigger of a dropped column": Case(
            [ROW, "DELETE FROM t WHERE id = 1"],
            ["ALTER TABLE t DROP version"],
            ["CREATE TRIGGER f AFTER DELETE ON t FOR EACH ROW INSERT INTO u VALUES (OLD.n, OLD.version)"],
        ),
        "locked table": Case(["LOCK TABLES u WRITE", "UNLOCK TABLES", ROW], ["DROP TABLE u"]),
        "view of a view": Case(
            ["SELECT a FROM v"],
            ["ALTER TABLE t DROP a"],
            ["CREATE VIEW w AS SELECT a FROM t", "CREATE VIEW v AS SELECT a FROM w"],
        ),
        "value of two lines": Case(
            ["INSERT INTO t (a) VALUES ('a'' hunter2\nb')"] * 2, ["ALTER TABLE t ADD UNIQUE (a)"]
        ),
        "no escapes": Case(
            ["SET sql_mode = 'TRADITIONAL,NO_BACKSLASH_ESCAPES'", r"INSERT INTO t (a) VALUES ('C:\'), ('hunter2')"],
            [NEW_COLUMN],
        ),
    },
}
HARMLESS = {
    POSTGRES: {
        "cleanup of every table": Case([ROW, 'select exists(select * from "u") as "exists"'], ["DROP TABLE u"]),
        "rollback over a dropped table": Case(
            [*DROP_IN_SAVEPOINT, ROW, "ROLLBACK TO s", ROW, "ROLLBACK"], ["CREATE UNIQUE INDEX ON t (a)"]
        ),
        "cleanup by a function": Case(
            [ROW, "SELECT truncate_tables()"] * 2,
            ["CREATE UNIQUE INDEX ON t (a)"],
            ["CREATE FUNCTION truncate_tables() RETURNS void LANGUAGE sql AS 'TRUNCATE t'"],
        ),
        "cleanup of a dropped table": Case(
            [ROW, "TRUNCATE t, u"] * 2, ["CREATE UNIQUE INDEX ON t (a)", "DROP TABLE u"]
        ),
        "fixture with an unused column": Case(
            [f"DELETE FROM t; {ROW}", "UPDATE t SET n = 2"], ["ALTER TABLE t DROP a"]
        ),
        "lookup in a function": Case(
            ["INSERT INTO u VALUES (1, 5)", ROW],
            [
                NEW_COLUMN,
                "CREATE FUNCTION m_of(int) RETURNS int LANGUAGE sql AS 'SELECT m FROM u WHERE n = $1'",
                *trigger("BEFORE", "NEW.m = m_of(NEW.n)"),
            ],
        ),
        "session setting": Case(
            ["SELECT set_config('app.tenant', '5', false)", ROW],
            [NEW_COLUMN, "ALTER TABLE t ALTER m SET DEFAULT current_setting('app.tenant')::int"],
        ),
    },
    MYSQL: {
        "lookup in a function": Case(
            ["INSERT INTO u VALUES (1, 5)", ROW],
            [
                NEW_COLUMN,
                "CREATE FUNCTION m_of(x int) RETURNS int READS SQL DATA RETURN (SELECT m FROM u WHERE n = x)",
                "CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW SET NEW.m = m_of(NEW.n)",
            ],
        ),
        "user variable": Case(
            ["SET @a = 'x'", "INSERT INTO t (a) VALUES (@a)"], ["ALTER TABLE t MODIFY a varchar(99) NOT NULL"]
        ),
        "implicit commit": Case(
            ["BEGIN", ROW, "CREATE TABLE scratch (n int)", "DELETE FROM t WHERE n = 1", "ROLLBACK", ROW],
            ["ALTER TABLE t ADD UNIQUE (a)"],
        ),
        "no autocommit": Case(["SET AUTOCOMMIT = 0", ROW, "ROLLBACK", ROW], ["ALTER TABLE t ADD UNIQUE (a)"]),
    },
}


def failures_of(server: DatabaseServer, database: str, case: Case) -> list[str]:
    is_postgres = server.dialect == POSTGRES
    server.query(["SET default_transaction_read_only = off"] * is_postgres + [f"CREATE DATABASE {database}"])
    first = "SET default_transaction_read_only = off" if is_postgres else f"USE {database}"
    server.query([first, *TABLES, *case.schema], database)
    recording = SqlRecording(server.dialect, old := server.read_schema([database]))
    recording.read((LoggedQuery("1", "tests", "test", each) for each in case.suite), lambda _: False)
    baseline = replay.on_old_schema(server, database, old[database], recording)
    server.query([first, *case.migration], database)
    changes = list(breaking_changes("db", old, new := server.read_schema([database])))
    found = replay.on_new_schema(server, baseline, recording, new[database], changes)
    return [f"{each.statement}: {each.error}" for each in found if not each.doubt]


def test_only_the_breaking_migrations_fail_and_no_value_is_shown(server: DatabaseServer) -> None:
    cases = BREAKING[server.dialect] | HARMLESS[server.dialect]

    found = {name: failures_of(server, f"case_{number}", cases[name]) for number, name in enumerate(cases)}

    assert {name for name in cases if found[name]} == set(BREAKING[server.dialect]), found
    assert "hunter2" not in str(found)
