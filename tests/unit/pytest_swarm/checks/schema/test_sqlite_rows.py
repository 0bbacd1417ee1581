"""The rows of SQLite files, as a node's bare Python reads them. This process stands for the container."""

import contextlib
import os
import sqlite3
import sys
from unittest.mock import ANY

import pytest

from pytest_swarm.checks.schema import fingerprints, hashed_client
from pytest_swarm.checks.schema.fingerprints import SampledTable
from pytest_swarm.checks.schema.probes import SqliteProbe
from pytest_swarm.checks.schema.sqlite_rows import rows_in
from pytest_swarm.stack.database.container_access import Unreadable
from tests.unit.pytest_swarm.checks.schema.local_node import LocalContainer

pytestmark = [pytest.mark.integration, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]

USERS = "CREATE TABLE users (id integer PRIMARY KEY, name text); INSERT INTO users VALUES (1, 'secret-name'), (2, 'b')"


@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
def test_only_hashes_leave_the_node_and_a_writer_is_not_disturbed(tmp_path, journal):
    path = tmp_path / "my store"
    container = LocalContainer(os.getpid())
    with contextlib.closing(sqlite3.connect(path)) as writer:
        writer.executescript(f"PRAGMA journal_mode = {journal}; {USERS}; BEGIN EXCLUSIVE")
        files = set(tmp_path.iterdir())

        count = SqliteProbe(container, [str(path)]).counts()[str(path), "users"]

        assert set(tmp_path.iterdir()) == files
    assert (count.columns, count.key, count.rows) == (("id", "name"), ("id",), 2)
    assert [list(row) for row in count.sample.values()] == [["id", "name"]] * 2
    assert "secret-name" not in container.node.printed


@pytest.mark.parametrize(
    ("content", "problem"), [(None, "is gone"), ("x" * 512, "could not be read: file is not a database")]
)
def test_a_file_that_cannot_be_read_is_named(tmp_path, content, problem):
    path = tmp_path / "shop.db"
    if content:
        path.write_text(content)

    with pytest.raises(Unreadable, match=f"shop.db {problem}$"):
        SqliteProbe(LocalContainer(os.getpid()), [str(path)]).counts()


def test_a_node_hashes_what_a_servers_client_prints():
    rows = f'[0, 0, ["{b"secret-name".hex()}", null, ""]]'
    plan = {"command": ["sh", "-c", 'printf "%s\\n%s" "$ROWS" "$CUT"; echo failed >&2; exit 3'], "salt": "salt"}
    plan["environment"] = {"ROWS": rows, "CUT": rows[:20]}

    output = LocalContainer(os.getpid()).run_on_node([fingerprints.__name__, hashed_client.__name__], plan)

    assert output == (3, f'[0, 0, ["{fingerprints.fingerprint(b"secret-name", "salt")}", null, ""]]\n\n', "failed\n")


def test_views_and_search_indexes_are_not_counted():
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(
            'CREATE TABLE "a""b" AS SELECT 1 AS id; CREATE VIEW v AS SELECT 1;'
            "create  virtual\ntable search USING fts4(body, content='')"
        )
        assert rows_in(connection, "salt") == [SampledTable('a"b', ("id",), key=(), rows=1, sample=[ANY])]
