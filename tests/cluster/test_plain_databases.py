"""Schemas and table use in plain containers, which have no network and are read through the Engine API alone."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.database.audit import SchemaAudit, TableUse
from pytest_swarm.database.schemas import Schemas
from pytest_swarm.host.ownership import Owner
from pytest_swarm.observers.container_access import Container
from tests.cluster.database_images import MARIADB, PASSWORD, POSTGRES, Database, built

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


def uses(schemas: Schemas) -> dict[str, TableUse | None]:
    audit = schemas.compare()
    assert audit is not None
    assert audit.not_compared == {}
    return {each.table: each.use for each in audit.changes}


@pytest.mark.parametrize("database", [POSTGRES, MARIADB], ids=["postgresql", "mariadb"])
def test_only_the_use_after_the_migration_counts(start: Start, tmp_path: Path, database: Database) -> None:
    container, run_sql = serve(start, tmp_path, database, MARIADB_ROOT_PASSWORD="admin")
    schemas = Schemas(lambda: [container], ())
    schemas.read_before()
    run_sql(MIGRATION)
    assert set(uses(schemas).values()) == {None}

    with schemas.counting_table_use():
        run_sql("SELECT * FROM t_reads; SELECT * FROM t_empty; INSERT INTO t_writes VALUES (3)")
    run_sql("SELECT * FROM t_unused; ALTER TABLE t_unused ADD UNIQUE (id)")

    audit = schemas.compare()
    assert audit is not None
    found = {(each.table, each.kind): each.use or TableUse() for each in audit.changes}
    assert found["t_reads", "column-dropped"] == TableUse(read=True, written=False)
    assert found["t_writes", "column-dropped"].written
    assert found["t_unused", "column-dropped"] == TableUse(read=False, written=False)
    assert found["t_empty", "column-dropped"].read is not False
    assert "gone" in found["t_gone", "table-dropped"].reason
    assert "after the old version" in found["t_unused", "constraint-added"].reason


def test_unflushed_statistics_of_an_idle_connection_do_not_count_as_unused(start: Start, tmp_path: Path) -> None:
    container, run_sql = serve(start, tmp_path, POSTGRES)
    schemas = Schemas(lambda: [container], ())
    schemas.read_before()
    run_sql(MIGRATION)

    with schemas.counting_table_use():
        pooled = [*POSTGRES.client, "SELECT 1", "-c", "SELECT * FROM t_reads", "-c", r"\! touch /tmp/idle; sleep 60"]
        container.api.exec_start(container.api.exec_create(container.id, pooled), detach=True)
        container.run(["timeout", "30", "sh", "-c", "until [ -e /tmp/idle ]; do sleep 0.1; done"])
    time.sleep(11)

    found = uses(schemas)
    assert found["t_reads"] is not None
    assert (found["t_reads"].read, found["t_reads"].written) == (None, False)
    assert found["t_unused"] == TableUse(read=False, written=False)


def test_an_account_without_privileges_leaves_the_use_unknown(start: Start, tmp_path: Path) -> None:
    container, run_sql = serve(start, tmp_path, MARIADB, DATABASE_URL=MARIADB.url)
    schemas = Schemas(lambda: [container], ())
    schemas.read_before()
    run_sql(MIGRATION)

    with schemas.counting_table_use():
        pass

    assert "is unknown: its statistics could not be read: ERROR 1227" in str(uses(schemas)["t_unused"])


@pytest.mark.parametrize("path", ["/usr/bin", "/nowhere"], ids=["with-tools", "without-tools"])
def test_a_shared_sqlite_file_is_compared_once_with_its_log(start: Start, tmp_path: Path, path: str) -> None:
    (tmp_path / "state").mkdir()
    (tmp_path / "decoy.db").write_bytes(os.urandom(4096))
    containers = [
        start(name, MARIADB, ["/bin/sleep", "300"], volumes=[mount], environment={"PATH": path})
        for name, mount in (("web", f"{tmp_path}:/data"), ("worker", f"{tmp_path}/state:/srv"))
    ]
    schemas = Schemas(lambda: containers, ())
    with contextlib.closing(sqlite3.connect(tmp_path / "state/my store")) as connection:
        connection.executescript("CREATE TABLE posts (id integer, body text); PRAGMA journal_mode = WAL")
        schemas.read_before()
        connection.executescript("ALTER TABLE posts DROP body")
        with schemas.counting_table_use():
            pass
        audit = schemas.compare()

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

    assert with_tools.compare() is None
    audit = without_tools.compare()
    assert audit is not None
    assert audit.not_compared["store"].startswith("/data is too large to search")
