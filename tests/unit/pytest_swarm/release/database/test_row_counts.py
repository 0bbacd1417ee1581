"""Which tables have lost rows to a migration."""

from __future__ import annotations

import contextlib
import sqlite3

import pytest

from pytest_swarm.release.database.row_counts import counts_of, vanished_rows
from pytest_swarm.release.database.sqlite_catalog import rows_in


@pytest.mark.parametrize(
    ("tables", "expected"),
    [
        pytest.param({"a": (4, 5, 0, 1)}, ["a went from 5 rows to 0"], id="deleted"),
        pytest.param({"a": (5, 5, 6, 6)}, [], id="grown"),
        pytest.param({"a": (7, 5, 0, 0)}, [], id="draining before"),
        pytest.param({"a": (5, 5, 3, 2)}, [], id="draining after"),
        pytest.param({"a": (5, 5, None, None)}, [], id="locked"),
        pytest.param({"a": (5, 5, ..., ...), "b": (..., ..., 5, 5)}, [], id="renamed"),
        pytest.param({"a": (5, 5, 2, 2), "b": (..., ..., 3, 3)}, [], id="archived"),
        pytest.param({"a": (5, 5, 2, 2), "b": (..., ..., 1, 1)}, ["a went from 5 rows to 2"], id="partly archived"),
    ],
)
def test_only_rows_that_the_migration_removed_have_vanished(tables: dict[str, tuple], expected: list[str]) -> None:
    counts = [counts_of(("app", name, "id", n[at]) for name, n in tables.items() if n[at] != ...) for at in range(4)]
    assert list(map(str, vanished_rows("db", counts[:2], counts[2:]))) == expected


def test_a_dropped_table_of_the_same_shape_adds_no_loss() -> None:
    before = counts_of([("app", "a", "id", 2), ("app", "b", "id", 9)])
    assert list(vanished_rows("db", [before], [counts_of([("app", "a", "id", 2)])])) == []


def test_views_and_search_indexes_of_sqlite_are_not_counted() -> None:
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(
            'CREATE TABLE "a""b" AS SELECT 1 AS id; CREATE VIEW v AS SELECT 1;'
            "CREATE VIRTUAL TABLE search USING fts4(body, content='')"
        )
        assert rows_in(connection) == [('a"b', "id", 1)]
