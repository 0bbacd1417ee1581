"""A rollback may drop what its release has added, and nothing older."""

import contextlib
import sqlite3

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.probes import sqlite_counts
from pytest_swarm.checks.schema.row_history import Reading, vanished_rows


def test_a_column_from_before_the_release_is_lost():
    def read(step=None):
        return Reading({("app", name): each for name, each in sqlite_counts(database).items()}, step)

    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE users (id integer PRIMARY KEY, name text, phone text)")
        database.executemany("INSERT INTO users VALUES (?, ?, ?)", [(n, f"U{n}", f"555-{n + 900}") for n in range(50)])
        readings = [read(), read(State.UPDATE)]
        database.execute("ALTER TABLE users DROP COLUMN phone")
        readings.append(read(State.ROLLBACK))

    assert [each.subject for each in vanished_rows("db", readings)] == ["users.phone"]
