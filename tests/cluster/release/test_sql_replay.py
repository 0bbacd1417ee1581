"""Logs a suite's statements in real servers, and replays them around a migration."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.release.statements import FailedStatement
from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.statements import capture, replay
from pytest_swarm.checks.statements.log_formats import LoggedQuery
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.cluster.logs.task_logs import read_lines
from pytest_swarm.stack.database.container_access import Shells
from pytest_swarm.stack.database.servers import DatabaseServer, log_in, server_processes
from tests.cluster.release.database_images import MARIADB, POSTGRES
from tests.cluster.release.test_plain_databases import Start, serve
from tests.cluster.release.test_plain_databases import start as start

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]

Sql = Callable[..., str]
SECRET = "hunter2-of-ann"
TABLES = ["dropped", "narrowed", "nulled", "checked", "twice", "required", "contracted", "filled", "looked_up", "apart"]


@pytest.fixture(params=[POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def server(request: pytest.FixtureRequest, start: Start, tmp_path: Path) -> DatabaseServer:
    container, _ = serve(start, tmp_path, request.param, MARIADB_ROOT_PASSWORD="admin")
    return log_in(container, server_processes(container.processes()), (), (), Shells())[0]


@pytest.fixture
def sql(server: DatabaseServer, monkeypatch: pytest.MonkeyPatch) -> Sql:
    monkeypatch.setattr(capture, "_LOCAL", ())  # the container has no network
    first = "SET default_transaction_read_only = off" if server.dialect == "postgres" else "USE shop"
    return lambda *statements: server.query([first, *statements], "shop")


def suite() -> list[str]:
    return [
        "SELECT * FROM schema_migrations",
        "UPDATE contracted SET b = 1 WHERE c = 2",
        "INSERT INTO schema_migrations VALUES (1)",
        "BEGIN",
        "INSERT INTO parents VALUES (7)",
        *(f"INSERT INTO {each} (id, parent, a, b) VALUES (1, 7, '{SECRET}', 1)" for each in TABLES),
        "SELECT c\n\tFROM dropped WHERE a = 'it''s; COMMIT; \n\\\\q'",
        *(f"INSERT INTO narrowed (id, a) VALUES ({n}, '{SECRET * 2 if n == 30 else n}')" for n in range(2, 50)),
        "UPDATE nulled SET b = NULL WHERE id = 1",
        "UPDATE checked SET b = -5, a = ' WHERE ' WHERE id = 1",
        "UPDATE apart SET b = b - 2 WHERE b > 5",
        f"INSERT INTO twice (id, a) VALUES (2, '{SECRET}')",
        "DELETE FROM apart WHERE id = 1",
        f"INSERT INTO apart (id, a) VALUES (2, '{SECRET}')",
        "SELECT * FROM contracted",
        "ROLLBACK",
    ]


def migration(*, is_postgres: bool) -> list[str]:
    def trigger(table: str, value: str) -> str:
        head = f"CREATE TRIGGER fill_{table} BEFORE INSERT ON {table} FOR EACH ROW"
        if not is_postgres:
            return f"{head.replace('CREATE', 'CREATE DEFINER = ann')} SET NEW.d = {value}"
        function = f"CREATE FUNCTION {table}() RETURNS trigger AS 'BEGIN NEW.d = {value}; RETURN NEW; END'"
        return f"{function} LANGUAGE plpgsql; {head} EXECUTE FUNCTION {table}()"

    return [
        *(f"ALTER TABLE {each} DROP c" for each in ("dropped", "contracted")),
        f"ALTER TABLE narrowed {'ALTER a TYPE' if is_postgres else 'MODIFY a'} varchar(20)",
        f"ALTER TABLE nulled {'ALTER b SET' if is_postgres else 'MODIFY b int'} NOT NULL",
        *(f"ALTER TABLE {each} ADD CONSTRAINT {each}_positive CHECK (b > 0)" for each in ("checked", "apart")),
        *(f"CREATE UNIQUE INDEX {each}_once ON {each} (a)" for each in ("twice", "apart")),
        *(f"ALTER TABLE {each} ADD d int NOT NULL" for each in ("required", "filled", "looked_up")),
        trigger("filled", "NEW.b"),
        trigger("looked_up", "(SELECT id FROM parents WHERE id = NEW.parent)"),
        "INSERT INTO apart (id) VALUES (9)",
    ]


def test_only_the_changes_that_break_a_statement_fail(server: DatabaseServer, sql: Sql) -> None:
    columns = (
        "id int PRIMARY KEY, parent int, a varchar(99), b int, c int, FOREIGN KEY (parent) REFERENCES parents (id)"
    )
    sql("CREATE TABLE parents (id int PRIMARY KEY)", "CREATE TABLE schema_migrations (id int)")
    sql(*(f"CREATE TABLE {each} ({columns})" for each in TABLES))
    recording = SqlRecording(server.dialect, old := server.read_schema())
    log = capture.start_logging(server, lambda entries: recording.read(entries, lambda _: False))
    sql(*suite())
    log.stop()
    log.read()

    baseline = replay.on_old_schema(server, "shop", old["shop"], recording)
    assert baseline.rejected() == {}
    sql(*migration(is_postgres=server.dialect == "postgres"))
    changes = list(breaking_changes("db", old, new := server.read_schema()))
    failures = replay.on_new_schema(server, baseline, recording, new["shop"], changes)

    def table_of(failure: FailedStatement) -> str:
        return failure.change.table if failure.change else failure.error

    assert {table_of(each) for each in failures} == set(TABLES[:6]), failures
    assert [shape.text for shape in baseline.without_rows] == ["UPDATE apart SET b = b - ? WHERE b > ?"]
    assert server.read_schema().keys() == old.keys()
    use = baseline.use_of(next(each for each in changes if each.table == "contracted"), new["shop"])
    assert (use.statements, use.reason[:8]) == (0, "SELECT *")
    lines = read_lines(server.container.api, f"containers/{server.container.id}", 1000, 10)
    assert lines
    assert "hunter2" not in f"{failures} {lines}"
    assert sql("SELECT count(*) FROM apart", "SELECT count(*) FROM filled").split()[-3:-1] == ["1", "0"]


def test_the_migration_gets_the_rows_of_one_moment(server: DatabaseServer, sql: Sql) -> None:
    sql("CREATE TABLE users (id serial PRIMARY KEY, name varchar(9))")
    tests = [["ann"], ["ann", "bob"], ["bob"]]
    suite = [
        statement
        for names in tests
        for statement in ("BEGIN", *(f"INSERT INTO users (name) VALUES ('{name}')" for name in names), "ROLLBACK")
    ]
    recording = SqlRecording(server.dialect, old := server.read_schema())
    recording.read((LoggedQuery("1", "tests", "test", statement) for statement in suite), lambda _: False)

    replay.fill(server, replay.on_old_schema(server, "shop", old["shop"], recording), recording, {"users"})

    assert sql("SELECT CONCAT(id, name) FROM users ORDER BY id").split()[-3:-1] == ["2ann", "3bob"]


@pytest.mark.parametrize("server", [MARIADB], ids=["mariadb"], indirect=True)
def test_a_table_without_transactions_is_judged_and_keeps_its_rows(server: DatabaseServer, sql: Sql) -> None:
    tables = ["required", "narrowed", "twice", "gone", "extended", "filled"]
    for each in tables:
        sql(f"CREATE TABLE {each} (id int PRIMARY KEY, a varchar(99), FULLTEXT (a)) ENGINE = MyISAM")
        sql(f"INSERT INTO {each} VALUES (9, 'seed')")
    recording = SqlRecording(server.dialect, old := server.read_schema())
    rows = [f"INSERT INTO `{each}` (id, a) VALUES ({n}, '{SECRET}')" for each in tables for n in (1, 2)]
    recording.read(
        (LoggedQuery("1", "tests", "test", each) for each in [*rows, "DELETE FROM extended WHERE id = 1"]),
        lambda _: False,
    )

    baseline = replay.on_old_schema(server, "shop", old["shop"], recording)
    assert baseline.rejected() == {}
    sql(
        *(f"ALTER TABLE {each} ADD b int NOT NULL" for each in ("required", "filled")),
        "CREATE TRIGGER fill BEFORE INSERT ON filled FOR EACH ROW SET NEW.b = 1",
        "ALTER TABLE narrowed MODIFY a varchar(5)",
        "CREATE UNIQUE INDEX once ON twice (a)",
        "ALTER TABLE extended ADD b int",
        "CREATE DATABASE other; RENAME TABLE gone TO other.gone",
    )
    changes = list(breaking_changes("db", old, new := server.read_schema()))
    failures = replay.on_new_schema(server, baseline, recording, new["shop"], changes)

    assert {each.change.table for each in failures} == set(tables[:4]), failures
    for each in set(tables) - {"gone"}:
        assert sql(f"SELECT GROUP_CONCAT(a) FROM {each}").split()[-2] == "seed"
