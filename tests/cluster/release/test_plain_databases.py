"""Schemas and table use in plain containers, which have no network and are read through the Engine API alone."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.analysis.audits.release.schema import SchemaAudit, TableUse
from pytest_swarm.checks.schema.probes import read_values
from pytest_swarm.checks.schema.watch import DatabaseWatch
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.database.schemas import Schemas
from tests.cluster.release.database_images import MARIADB, PASSWORD, POSTGRES, Database, built

if TYPE_CHECKING:
    import docker

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]

NAMES = ("reads", "writes", "unused", "empty", "gone")
TABLES = "".join(f"CREATE TABLE t_{each} (id int, old int);" for each in NAMES)
ROWS = "".join(f"INSERT INTO t_{each} VALUES (1, 1);" for each in NAMES if each != "empty")
MIGRATION = "".join(f"UPDATE t_{each} SET id = 2; ALTER TABLE t_{each} DROP old;" for each in NAMES)
MIGRATION += "DROP TABLE t_gone"
ROOT = 'GRANT ALL ON *.* TO root@localhost IDENTIFIED BY "admin";'
Start = Callable[..., Container]


@pytest.fixture
def start(swarm_host: docker.DockerClient) -> Iterator[Start]:
    with contextlib.ExitStack() as started:

        def run(service: str, database: Database, command: list[str], **options: Any) -> Container:
            image, labels = built(database, swarm_host).image, Owner.current().labels
            container = swarm_host.containers.run(
                image, command, detach=True, network_mode="none", labels=labels, **options
            )
            started.callback(container.remove, force=True, v=True)
            return Container(service, swarm_host.api, container.id)

        yield run


def serve(start: Start, folder: Path, database: Database, **variables: str) -> tuple[Container, Callable[[str], None]]:
    (folder / "password").write_text(f"{PASSWORD}\n")
    service = database.service
    command = [each.replace("CREATE DATABASE shop;", "CREATE DATABASE shop;\n" + ROOT) for each in service["command"]]
    options = {"user": service["user"], "volumes": [f"{folder}/password:/run/secrets/password:ro"]}
    container = start("db", database, command, environment=service.get("environment", {}) | variables, **options)
    deadline = time.monotonic() + 120
    while container.run([*database.client, "SELECT 1"]).status:
        assert time.monotonic() < deadline
        time.sleep(0.3)

    def run_sql(statements: str) -> None:
        output = container.run([*database.client, statements])
        assert output.status == 0, output

    run_sql(TABLES + ROWS)
    return container, run_sql


def uses(watch: DatabaseWatch) -> dict[str, TableUse | None]:
    audit = watch.compare()
    assert audit is not None
    assert audit.not_compared == {}
    return {each.table: each.use for each in audit.changes}


@pytest.mark.parametrize("database", [POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def test_only_the_use_after_the_migration_counts(start: Start, tmp_path: Path, database: Database) -> None:
    container, run_sql = serve(start, tmp_path, database, MARIADB_ROOT_PASSWORD="admin")
    schemas = Schemas(lambda: [container], ())
    watch = DatabaseWatch(schemas)
    schemas.read_before()
    run_sql(MIGRATION)
    assert set(uses(watch).values()) == {None}

    with watch.counting_table_use():
        run_sql("SELECT * FROM t_reads; SELECT * FROM t_empty; INSERT INTO t_writes VALUES (3)")
    run_sql("SELECT * FROM t_unused; ALTER TABLE t_unused ADD UNIQUE (id)")

    audit = watch.compare()
    assert audit is not None
    found = {(each.table, each.kind): each.use or TableUse() for each in audit.changes}
    assert found["t_reads", "column-dropped"] == TableUse(read=True, written=False, lacks_inserts=True)
    assert found["t_writes", "column-dropped"].written
    assert found["t_unused", "column-dropped"] == TableUse(read=False, written=False, lacks_inserts=True)
    assert found["t_empty", "column-dropped"].read is not False
    assert {"t_reads", "t_writes", "t_unused"} & set(audit.uninserted_tables) == {"t_reads", "t_unused"}
    assert {"t_reads", "t_unused"} & set(audit.unread_tables) == {"t_unused"}
    assert "gone" in found["t_gone", "table-dropped"].reason
    assert "after the old version" in found["t_unused", "constraint-added"].reason


@pytest.mark.parametrize("database", [POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def test_the_readings_keep_a_shell_but_no_connection(start: Start, tmp_path: Path, database: Database) -> None:
    container, run_sql = serve(start, tmp_path, database, MARIADB_ROOT_PASSWORD="admin")
    schemas = Schemas(lambda: [container], ())
    with schemas.shells.kept():
        schemas.read_before()
        began = time.time()
        readings, problems = read_values(schemas)
        execs = container.api.events(began, time.time(), {"container": container.id, "event": "exec_start"})

        assert list(execs) == []
        assert (problems, readings["db"]["shop", "t_reads"].rows) == ({}, 1)
        if database is POSTGRES:
            run_sql("CREATE DATABASE other TEMPLATE postgres")
        container.api.kill(container.id)
        assert "is not running" in read_values(schemas)[1]["db"]


def test_unflushed_statistics_of_an_idle_connection_do_not_count_as_unused(start: Start, tmp_path: Path) -> None:
    container, run_sql = serve(start, tmp_path, POSTGRES)
    schemas = Schemas(lambda: [container], ())
    watch = DatabaseWatch(schemas)
    schemas.read_before()
    run_sql(MIGRATION)

    with watch.counting_table_use():
        pooled = [*POSTGRES.client, "SELECT 1", "-c", "SELECT * FROM t_reads", "-c", r"\! touch /tmp/idle; sleep 60"]
        container.api.exec_start(container.api.exec_create(container.id, pooled), detach=True)
        container.run(["timeout", "30", "sh", "-c", "until [ -e /tmp/idle ]; do sleep 0.1; done"])
    time.sleep(11)

    found = uses(watch)
    assert found["t_reads"] is not None
    assert (found["t_reads"].read, found["t_reads"].written) == (None, False)
    assert found["t_unused"] == TableUse(read=False, written=False, lacks_inserts=True)


def test_an_account_without_privileges_leaves_the_use_unknown(start: Start, tmp_path: Path) -> None:
    container, run_sql = serve(start, tmp_path, MARIADB, DATABASE_URL=MARIADB.url)
    schemas = Schemas(lambda: [container], ())
    watch = DatabaseWatch(schemas)
    schemas.read_before()
    run_sql(MIGRATION)

    with watch.counting_table_use():
        pass

    assert "is unknown: its statistics could not be read: ERROR 1227" in str(uses(watch)["t_unused"])


@pytest.mark.parametrize("path", ["/usr/bin", "/nowhere"], ids=["with-tools", "without-tools"])
def test_a_shared_sqlite_file_is_compared_once_with_its_log(start: Start, tmp_path: Path, path: str) -> None:
    (tmp_path / "state").mkdir()
    (tmp_path / "decoy.db").write_bytes(os.urandom(4096))
    containers = [
        start(name, MARIADB, ["/bin/sleep", "300"], volumes=[mount], environment={"PATH": path})
        for name, mount in (("web", f"{tmp_path}:/data"), ("worker", f"{tmp_path}/state:/srv"))
    ]
    schemas = Schemas(lambda: containers, ())
    watch = DatabaseWatch(schemas)
    with contextlib.closing(sqlite3.connect(tmp_path / "state/my store")) as connection:
        connection.executescript("CREATE TABLE posts (id integer, body text); PRAGMA journal_mode = WAL")
        schemas.read_before()
        connection.executescript("ALTER TABLE posts DROP body")
        with watch.counting_table_use():
            pass
        audit = watch.compare()

    assert audit is not None
    assert audit == SchemaAudit(compared=("web",), changes=audit.changes)
    assert [(each.database, each.column, each.use) for each in audit.changes] == [
        ("/data/state/my store", "body", TableUse(reason="SQLite keeps no statistics"))
    ]


def test_a_large_volume_is_not_downloaded(start: Start, tmp_path: Path) -> None:
    with (tmp_path / "journal").open("wb") as file:
        file.truncate(1 << 32)
    containers = [
        start(name, MARIADB, ["/bin/sleep", "300"], volumes=[f"{tmp_path}:/data"], environment={"PATH": path})
        for name, path in (("cache", "/usr/bin"), ("store", "/nowhere"))
    ]
    with_tools, without_tools = Schemas(lambda: containers[:1], ()), Schemas(lambda: containers[1:], ())

    with_tools.read_before()
    without_tools.read_before()

    assert DatabaseWatch(with_tools).compare() is None
    audit = DatabaseWatch(without_tools).compare()
    assert audit is not None
    assert audit.not_compared["store"].startswith("/data is too large to search")
    assert audit.reached_limits


def test_a_sqlite_file_is_found_deep_among_many_files(start: Start, tmp_path: Path) -> None:
    for number in range(3000):
        (tmp_path / f"{number}.db").write_bytes(bytes(1024))
    (deep := tmp_path.joinpath(*"abcdefg")).mkdir(parents=True)
    with contextlib.closing(sqlite3.connect(deep / "store")) as connection:
        connection.execute("CREATE TABLE posts (id integer)")
    container = start("web", MARIADB, ["/bin/sleep", "300"], volumes=[f"{tmp_path}:/data"])
    schemas = Schemas(lambda: [container], ())

    schemas.read_before()

    assert schemas.table_names() == {"web": ["posts"]}


def watched(watch: DatabaseWatch) -> SchemaAudit:
    audit = watch.compare()
    assert audit is not None
    assert audit.not_watched == {}
    return audit


@pytest.mark.parametrize("database", [POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def test_vanished_rows_are_counted_in_a_large_table(start: Start, tmp_path: Path, database: Database) -> None:
    container, run_sql = serve(start, tmp_path, database, DATABASE_URL=database.url)
    big, numbers = ('"a\'s B"', "generate_series(1, {})") if database is POSTGRES else ("`a's B`", "seq_1_to_{}")
    run_sql(f"CREATE TABLE {big} AS SELECT * FROM {numbers.format(100_005)}; CREATE VIEW v AS SELECT * FROM {big}")
    schemas = Schemas(lambda: [container], ())
    watch = DatabaseWatch(schemas)
    schemas.read_before()

    with watch.watching_migration():
        run_sql(f"TRUNCATE {big}; ALTER TABLE t_gone RENAME TO t_new; DELETE FROM t_reads")

    found = [(each.table, each.before, each.after) for each in watched(watch).vanished_rows]
    assert found == [("a's B", 100_005, 0), ("t_reads", 1, 0)]


@pytest.mark.parametrize(
    ("database", "root"), [(POSTGRES, "admin"), (MARIADB, "admin"), (MARIADB, "")], ids=["postgresql", "root", "user"]
)
def test_only_locks_that_block_the_application_count(
    start: Start, tmp_path: Path, database: Database, root: str
) -> None:
    container, run_sql = serve(start, tmp_path, database, MARIADB_ROOT_PASSWORD=root, DATABASE_URL=database.url)
    sleep = "pg_sleep" if database is POSTGRES else "sleep"
    schemas = Schemas(lambda: [container], ())

    def locks_of(*statements: str) -> list[tuple[str, str, str]]:
        schemas.read_before()
        watch = DatabaseWatch(schemas)  # a new one, because the locks of one release's migrations add up
        with watch.watching_migration(), ThreadPoolExecutor() as threads:
            runs = []
            for each in statements:
                runs.append(threads.submit(run_sql, each))
                time.sleep(1.5)
        assert not any(each.exception() for each in runs)
        return [(each.table, each.statement, each.behind) for each in watched(watch).locks or ()]

    report, change = f"SELECT {sleep}(8) FROM t_reads", "ALTER TABLE t_reads ADD a char(9) DEFAULT 'private'"
    assert locks_of(report, change, "SELECT * FROM t_reads") == [
        ("t_reads", "ALTER TABLE t_reads ADD a char(?) DEFAULT ?", f"SELECT {sleep}(?) FROM t_reads")
    ]
    assert locks_of(report, "ALTER TABLE t_reads DROP a", "SELECT * FROM t_writes") == []
    backfill = f"BEGIN; UPDATE t_writes SET old = 2; SELECT {sleep}(8); COMMIT"
    found = locks_of(backfill, "UPDATE t_writes SET id = 3", "UPDATE t_writes SET id = 4")
    assert [(table, sleep in statement) for table, statement, _ in found] == [("t_writes", True)] * bool(root)


@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
def test_the_lock_and_the_rows_of_a_sqlite_file(start: Start, tmp_path: Path, journal: str) -> None:
    container = start("web", POSTGRES, ["/bin/sleep", "300"], volumes=[f"{tmp_path}:/data"])
    schemas = Schemas(lambda: [container], ())
    watch = DatabaseWatch(schemas)
    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as connection:
        connection.executescript(f"PRAGMA journal_mode = {journal}; {TABLES} {ROWS}")
        schemas.read_before()
        with watch.watching_migration():
            time.sleep(3)
        assert watched(watch).locks == ()

        with watch.watching_migration(), connection:
            connection.execute("DELETE FROM t_reads")
            time.sleep(5)
        audit = watched(watch)

    assert [each.table for each in audit.locks or ()] == ["/data/db"]
    assert list(map(str, audit.vanished_rows)) == ["t_reads went from 1 row to 0"]
