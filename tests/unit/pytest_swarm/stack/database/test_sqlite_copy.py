"""A copy of a SQLite file counts only if it fits its write-ahead log."""

import contextlib
import shutil
import sqlite3

import pytest

from pytest_swarm.stack.database.container_access import Unreadable
from pytest_swarm.stack.database.sqlite_copy import read_copy


@pytest.fixture
def count_rows(tmp_path):
    """Read a database whose one row is still in its log. `stamps` are the successive results of `stat`."""
    path = tmp_path / "shop.db"

    def count(stamps):
        remaining = iter(stamps)
        return read_copy(
            str(path),
            lambda connection: connection.execute("SELECT count(*) FROM users").fetchone()[0],
            copy=lambda name, target: bool(shutil.copyfile(name, target)),
            stat=lambda _: next(remaining),
            failure=Unreadable,
        )

    with contextlib.closing(sqlite3.connect(path)) as writer:
        writer.executescript("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE users AS SELECT 1")
        yield count


@pytest.mark.parametrize("stamps", [[1, 1], [1, 2, 2, 2]], ids=["at once", "after a checkpoint"])
def test_the_copy_has_the_commits_of_the_log(count_rows, stamps):
    assert count_rows(stamps) == 1


def test_a_file_that_keeps_changing_is_unreadable(count_rows):
    with pytest.raises(Unreadable, match=r"shop\.db could not be read: it kept changing$"):
        count_rows(range(6))
