"""Which sessions wait for a migration, and what is shown of their statements."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.schema.locks import BlockedQuery, ServerSession, waits_for_migration, without_values

REPORT = ServerSession(1, "select sum(cents) from invoices", 25, 25)
CHANGE = ServerSession(2, "alter table invoices add batch int", 9, 9, True, [1])
READ = ServerSession(3, 'select * from users join "invoices" using (id)', 8, 8, True, [2])


def test_a_queue_is_followed_to_the_schema_change() -> None:
    (found,) = waits_for_migration([REPORT, CHANGE, READ], 10)
    assert found == BlockedQuery(8, "invoices", CHANGE.statement, REPORT.statement)


@pytest.mark.parametrize(
    "other", [{"is_waiting": False}, {"seconds": 0.1}, {"seconds": 20}, {"blockers": [1]}], ids=str
)
def test_slow_queries_brief_waits_and_earlier_locks_do_not_count(other: dict) -> None:
    assert list(waits_for_migration([REPORT, CHANGE, READ._replace(**other)], 10)) == []


@pytest.mark.parametrize(
    ("dialect", "statement", "shown"),
    [
        (
            "postgres",
            "update \"t1\"\n set a = 'it''s', b = 4.5 -- it's\n, c = $1",
            'update "t1" set a = ?, b = ? , c = $1',
        ),
        ("postgres", r"select 'a\', E'b\'c', $x$ d $$ e $x$ /* f */, 'cut of", "select ?, ?, ? , ?"),
        ("postgres", """set "owner's" = 'a', "b""--1" = 'c', "cut of""", 'set "owner\'s" = ?, "b""--1" = ?, "cut of'),
        ("postgres", "select /* a /* b */ it's */ 'c'", "select"),
        ("mysql", "set `owner's` = 'a', `#1` = 'b' # it's\n, c = 'd'", "set `owner's` = ?, `#1` = ? , c = ?"),
        ("mysql", "select a--'b\nc' -- it's\n, 'd'", "select a--? , ?"),
        ("mysql", r"""select `a`, 'b\'c', "d", 0xAB, "cut of""", "select `a`, ?, ?, ?, ?"),
    ],
)
def test_a_statement_is_shown_without_its_values(dialect: str, statement: str, shown: str) -> None:
    assert without_values(statement, dialect) == shown
