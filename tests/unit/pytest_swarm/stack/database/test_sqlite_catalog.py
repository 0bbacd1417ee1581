"""Which SQLite migrations can break the old version. SQLite itself decides, by running the old version's statement."""

from __future__ import annotations

import contextlib
import sqlite3
from pathlib import Path

import pytest

from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.schema.probes import sqlite_counts
from pytest_swarm.stack.database.sqlite_catalog import tables_in

BEFORE = """
PRAGMA foreign_keys = ON;
CREATE TABLE users (id INTEGER PRIMARY KEY);
CREATE TABLE t (id INTEGER PRIMARY KEY, a varchar(50) UNIQUE, b int CHECK (b >= 0), c int REFERENCES users, d int);
CREATE UNIQUE INDEX some ON t (lower(a)) WHERE b > 5;
CREATE VIEW custom AS SELECT only_in_the_application(id) FROM users;
"""
SAME = '"c" bigint, "id" integer NOT NULL PRIMARY KEY AUTOINCREMENT, [a] varchar(2), `b` decimal, d int'
RULES = 'UNIQUE ("a"), CONSTRAINT y check("t"."b">=0) /* CHECK (0) */, FOREIGN KEY (c) REFERENCES users(id)'
OLD_VERSION = "INSERT INTO t (id, a, b, c, d) VALUES (NULL, 'long', 0, NULL, 7), (NULL, NULL, 0, NULL, 7)"


@pytest.mark.parametrize(
    ("definition", "kinds"),
    [
        (f"{SAME}, {RULES}", []),
        (f"{SAME}, e text NOT NULL DEFAULT '', f int UNIQUE, g AS (b + 1) NOT NULL, {RULES}", []),
        (f"{SAME}, CHECK (b > -5)", []),
        (f"{SAME}, e text NOT NULL DEFAULT NULL", ["required-column-added"]),
        (SAME.replace("varchar(2)", "text NOT NULL"), ["column-made-required"]),
        (SAME.replace(", d int", ""), ["column-dropped"]),
        (f"{SAME}, UNIQUE (b, d)", ["constraint-added"]),
        (f"{SAME}, CHECK (a <> ')' AND b > 0)", ["constraint-added"]),
        (f"{SAME} REFERENCES users", ["constraint-added"]),
    ],
)
def test_a_rebuilt_table_has_changed_only_if_the_old_version_fails(definition: str, kinds: list[str]) -> None:
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(BEFORE)
        before = {"file": tables_in(connection)}
        connection.executescript(f"DROP TABLE t; CREATE TABLE t ({definition})")
        connection.execute('CREATE UNIQUE INDEX "other" ON "t"(LOWER("a")) where "b">5')
        connection.execute("CREATE UNIQUE INDEX kept ON t (a)")

        assert [each.kind for each in breaking_changes("web", before, {"file": tables_in(connection)})] == kinds
        with pytest.raises(sqlite3.Error) if kinds else contextlib.nullcontext():
            connection.execute(OLD_VERSION)


@pytest.mark.parametrize(("key", "breaks"), [("(a)", False), ("(a, scope)", True), ("(a) WHERE b > 6", True)])
def test_an_index_is_dropped_only_if_its_upsert_fails(key: str, breaks: bool) -> None:
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript("CREATE TABLE t (a int, b int); CREATE UNIQUE INDEX k ON t (a) WHERE b > 5")
        before = {"file": tables_in(connection)}
        connection.executescript("ALTER TABLE t ADD scope int NOT NULL DEFAULT 0; DROP INDEX k")
        connection.execute(f"CREATE UNIQUE INDEX k ON t {key}")

        kinds = [change.kind for change in breaking_changes("web", before, {"file": tables_in(connection)})]
        assert ("unique-dropped" in kinds) is breaks
        with pytest.raises(sqlite3.Error) if breaks else contextlib.nullcontext():
            connection.execute("INSERT INTO t (a, b) VALUES (1, 9) ON CONFLICT (a) WHERE b > 5 DO NOTHING")


def test_a_file_with_a_json_check_is_read(tmp_path: Path) -> None:
    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as connection:
        connection.execute("CREATE TABLE notes (body text CHECK (JSON_VALID(body) OR body IS NULL))")

    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as connection:
        assert list(tables_in(connection)) == ["notes"]
    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as connection:
        assert list(sqlite_counts(connection)) == ["notes"]
