"""The probe reads a SQLite file without disturbing its writers."""

import contextlib
import sqlite3

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe import table_sources
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_sources import SqliteSource
from tests.unit.pytest_swarm.checks.release.observers.jobs.brokers.queue_tables import JOBS, failed_jobs

pytestmark = pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 37), reason="needs the SQLite version of the nodes")


@pytest.fixture(params=["delete", "truncate", "persist", "wal"])
def database(request, tmp_path):
    path = tmp_path / "a shop?.db"
    with contextlib.closing(sqlite3.connect(path, timeout=0, isolation_level=None)) as writer:
        writer.execute(f"PRAGMA journal_mode = {request.param}")
        writer.execute("PRAGMA synchronous = OFF")
        writer.execute('CREATE TABLE "a""b" (id INTEGER PRIMARY KEY, data BLOB)')
        yield writer, SqliteSource(str(path))


def rows_in(source):
    readings = source.read(None)
    return readings and {name: reading.rows for name, reading in readings.items()}


def test_each_commit_is_read_once(database):
    writer, source = database
    assert rows_in(source) == {'a"b': {}}

    for key in range(1, 20):
        writer.execute("""REPLACE INTO "a""b" VALUES (1, ?)""", [key])
        assert rows_in(source) == {'a"b': {"1": {"id": "1", "data": str(key)}}}
    assert rows_in(source) == {}


def test_an_uncommitted_row_is_not_read(database):
    writer, source = database
    writer.execute("BEGIN EXCLUSIVE")
    writer.execute("""INSERT INTO "a""b" VALUES (1, x'ff00')""")

    assert rows_in(source) in (None, {'a"b': {}})
    writer.execute("COMMIT")
    assert list(rows_in(source)['a"b']) == ["1"]


def test_a_writer_without_a_timeout_can_commit_during_a_reading(database, monkeypatch):
    writer, source = database
    read_tables = table_sources._sqlite_tables

    def interrupted(connection, wanted):
        connection.execute("BEGIN")
        readings = read_tables(connection, wanted)
        writer.execute("""INSERT INTO "a""b" VALUES (1, NULL)""")
        return readings

    with monkeypatch.context() as patch:
        patch.setattr(table_sources, "_sqlite_tables", interrupted)
        rows_in(source)

    assert rows_in(source) == {'a"b': {"1": {"id": "1", "data": ""}}}


@pytest.mark.parametrize(
    ("table", "whole_rows", "expected"),
    [
        ("(id text PRIMARY KEY, state text)", 500, ({"jobs": JOBS}, [])),
        ("(id text, state text)", 500, ({"jobs": JOBS}, [])),
        ("(id text PRIMARY KEY, state text) WITHOUT ROWID", 2000, ({"jobs": JOBS}, [])),
        ("(id text PRIMARY KEY, state text) WITHOUT ROWID", 500, ({"jobs": 2}, ["jobs"])),
        ("(id text PRIMARY KEY COLLATE own, state text) WITHOUT ROWID", 2000, ({}, ["jobs"])),
    ],
    ids=["random key", "no key", "no rowid", "too large", "unknown collation"],
)
def test_every_job_is_seen_or_its_table_is_named(tmp_path, monkeypatch, table, whole_rows, expected):
    monkeypatch.setattr(table_sources, "_WHOLE_ROWS", whole_rows)
    path = tmp_path / "shop.db"
    with contextlib.closing(sqlite3.connect(path)) as writer:
        writer.execute("PRAGMA synchronous = OFF")
        writer.create_collation("own", lambda left, right: (left > right) - (left < right))

        assert failed_jobs(writer.executescript, {"path": str(path)}, table) == expected
