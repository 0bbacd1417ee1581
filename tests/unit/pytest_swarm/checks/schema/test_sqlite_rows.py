"""The rows of SQLite files, as a node's bare Python reads them. This process stands for the container."""

import contextlib
import os
import sqlite3
import subprocess
import sys

import pytest

from pytest_swarm.checks.schema.probes import SqliteProbe
from pytest_swarm.checks.schema.sqlite_rows import SqliteTable, rows_in
from pytest_swarm.stack.database.container_access import Output, Unreadable

pytestmark = [pytest.mark.integration, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]

USERS = "CREATE TABLE users (id integer PRIMARY KEY, name text); INSERT INTO users VALUES (1, 'secret-name'), (2, 'b')"


class LocalNode:
    printed = ""

    def run(self, command, environment):
        arguments = [sys.executable, *command[1:]]
        done = subprocess.run(arguments, env=environment, capture_output=True, text=True, timeout=30, check=False)
        self.printed = done.stdout
        return Output(done.returncode, done.stdout, done.stderr)


class LocalContainer:
    def __init__(self):
        self.node = LocalNode()
        self.details = {"State": {"Pid": os.getpid()}}


@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
def test_only_hashes_leave_the_node_and_a_writer_is_not_disturbed(tmp_path, journal):
    path = tmp_path / "my store"
    container = LocalContainer()
    with contextlib.closing(sqlite3.connect(path)) as writer:
        writer.executescript(f"PRAGMA journal_mode = {journal}; {USERS}; BEGIN EXCLUSIVE")
        files = set(tmp_path.iterdir())

        count = SqliteProbe(container, [str(path)]).counts()[str(path), "users"]

        assert set(tmp_path.iterdir()) == files
    assert (count.columns, count.key, count.rows) == (("id", "name"), ("id",), 2)
    assert [list(values) for values in count.windows[0].values()] == [["name"], ["name"]]
    assert "secret-name" not in container.node.printed


@pytest.mark.parametrize(
    ("content", "problem"), [(None, "is gone"), ("x" * 512, "could not be read: file is not a database")]
)
def test_a_file_that_cannot_be_read_is_named(tmp_path, content, problem):
    path = tmp_path / "shop.db"
    if content:
        path.write_text(content)

    with pytest.raises(Unreadable, match=f"shop.db {problem}$"):
        SqliteProbe(LocalContainer(), [str(path)]).counts()


def test_views_and_search_indexes_are_not_counted():
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(
            'CREATE TABLE "a""b" AS SELECT 1 AS id; CREATE VIEW v AS SELECT 1;'
            "create  virtual\ntable search USING fts4(body, content='')"
        )
        assert rows_in(connection, "salt") == [SqliteTable('a"b', ("id",), key=(), rows=1)]
