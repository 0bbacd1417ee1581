"""Which rows a step of a release has deleted, replaced or left behind, in SQLite."""

import contextlib
import sqlite3

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema import fingerprints
from pytest_swarm.checks.schema.probes import sqlite_counts
from pytest_swarm.checks.schema.row_history import Reading, rewritten_values, vanished_rows
from tests.unit.pytest_swarm.checks.schema.releases_of_rows import (
    COPY,
    MIGRATIONS,
    MOVES,
    RELEASES,
    THOUSAND,
    check_migration,
    check_move,
    check_release,
    readings_of,
)


@pytest.fixture
def database():
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.create_function("concat", -1, lambda *parts: "".join(map(str, parts)))
        yield (
            connection.executescript,
            lambda: {("app", name): each for name, each in sqlite_counts(connection).items()},
        )


@pytest.mark.integration
@pytest.mark.parametrize("name", RELEASES)
def test_only_rows_that_a_step_removed_have_vanished(database, name):
    check_release(*database, name)


@pytest.mark.integration
@pytest.mark.parametrize("name", MIGRATIONS)
def test_only_values_that_are_nowhere_are_lost(database, name):
    check_migration(*database, name)


@pytest.fixture
def sampled(database, monkeypatch):
    """Only 300 rows of each table are read."""
    monkeypatch.setattr(fingerprints, "_MOST_VALUES", 0)
    return database


LARGE = f"""CREATE TABLE people (id int PRIMARY KEY, name text, phone text);
INSERT INTO people SELECT n + 1, 'Name' || (n + 2000), '555-' || (n + 5000) FROM {THOUSAND}"""
MOVED = "CREATE TABLE roles (id integer PRIMARY KEY, a, b); INSERT INTO roles (a, b) SELECT {} FROM people ORDER BY -id"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("migration", "expected"),
    [
        ("UPDATE people SET phone = NULL WHERE id BETWEEN 450 AND 550", ["people.phone"]),
        (
            "DELETE FROM people WHERE id BETWEEN 450 AND 550; INSERT INTO people SELECT -id, id, id FROM people",
            ["people"],
        ),
        ("DELETE FROM people WHERE id = 500", ["people"]),
        ("DELETE FROM people; INSERT INTO people SELECT -id, id, id FROM events", ["people"]),
        ("DROP TABLE people", ["people"]),
        ("DELETE FROM people WHERE id < 400; ALTER TABLE people RENAME TO roles", ["people"]),
        ("ALTER TABLE people RENAME TO roles", []),
        ("INSERT INTO people SELECT -id, id, id FROM people", []),
        ("UPDATE people SET id = id + 5000", []),
        (MOVED.format("name, phone") + "; DROP TABLE people", []),
        (MOVED.format("id, phone") + "; ALTER TABLE people DROP phone", []),
        (MOVED.format("id, name") + "; ALTER TABLE people DROP phone", ["people.phone"]),
    ],
)
def test_a_sample_covers_the_whole_table(sampled, migration, expected):
    _, *readings = readings_of(*sampled, (None, LARGE), (State.MIGRATION, migration))

    assert not readings[0].counts["app", "people"].is_whole
    assert [each.subject for each in vanished_rows("db", readings)] == expected


@pytest.mark.integration
@pytest.mark.parametrize(("dropped", "expected"), [("people", []), ("users", ["users"])])
def test_a_rollback_may_drop_only_what_the_release_has_added(database, dropped, expected):
    steps = (State.MIGRATION, LARGE), (None, ""), (State.ROLLBACK, f"DROP TABLE {dropped}")

    assert [each.subject for each in vanished_rows("db", readings_of(*database, *steps))] == expected


@pytest.mark.parametrize("name", MOVES)
def test_rows_that_the_new_version_cannot_see_are_stranded(database, name):
    check_move(*database, name)


@pytest.mark.parametrize(("control", "expected"), [("", [State.UPDATE]), ("DELETE FROM users WHERE id = 1", [])])
def test_a_table_that_is_emptied_just_after_the_update_counts_unless_it_is_a_queue(database, control, expected):
    readings = readings_of(*database, (None, control), (State.UPDATE, ""), (None, "DELETE FROM users"))

    assert [each.step for each in vanished_rows("db", readings)] == expected


def test_rows_that_one_step_copies_and_the_next_deletes_have_moved(database):
    readings = readings_of(*database, (State.MIGRATION, COPY), (None, ""), (State.UPDATE, "DELETE FROM users"))

    assert list(vanished_rows("db", readings)) == []


def test_a_key_with_another_collation_loses_no_rows(database):
    names = f"SELECT substr('aB', n % 2 + 1, 1) || n FROM {THOUSAND}"
    table = "DROP TABLE tags; CREATE TABLE tags (name text PRIMARY KEY COLLATE {}); INSERT INTO tags {}"
    steps = (None, table.format("BINARY", names)), (None, ""), (State.MIGRATION, table.format("NOCASE", names))

    assert list(vanished_rows("db", readings_of(*database, *steps))) == []


@pytest.mark.parametrize(("usual", "expected"), [(2, ["status"]), (12, [])])
def test_a_migration_rewrites_values_if_it_changes_far_more_than_the_load(database, usual, expected):
    run_sql, counts = database
    run_sql("CREATE TABLE orders (id int PRIMARY KEY, status text, total int)")
    run_sql(f"INSERT INTO orders SELECT n, 'new', n FROM {THOUSAND} WHERE n < 20")
    readings = [Reading(counts())]
    run_sql(f"UPDATE orders SET status = 'invoiced' WHERE id < {usual}")
    readings.append(Reading(counts()))
    run_sql("UPDATE orders SET status = 'billed'; ALTER TABLE orders ADD note text DEFAULT 'x'")
    readings.append(Reading(counts(), State.MIGRATION))

    assert [each.column for each in rewritten_values("db", readings)] == expected
