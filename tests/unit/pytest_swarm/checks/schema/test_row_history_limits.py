"""The limits of the rules for vanished and stranded rows, on fabricated readings."""

import pytest

from pytest_swarm.analysis.audits.release.schema import StrandedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS, fingerprint
from pytest_swarm.checks.schema.row_counts import Count
from pytest_swarm.checks.schema.row_history import Reading, stranded_rows, vanished_rows

UPDATE = State.UPDATE
MIGRATION = State.MIGRATION


def table(*ranges, rows=None, columns="abcd", edited=(), edited_columns="abcd"):
    """The rows with the keys in these ranges, in the order of their hashes. Each value is of its row alone."""
    keys = [key for each in ranges for key in each]

    def row(key):
        values = {name: f"{'new' * (key in edited and name in edited_columns)}{name}{key}" for name in ("id", *columns)}
        return {column: fingerprint(value.encode(), "") for column, value in values.items()}

    newest = [*map(row, keys[::-1][:FEWEST_ROWS])] if len(keys) >= FEWEST_ROWS else None
    return Count(("id", *columns), rows or len(keys), key=("id",)).with_rows([*map(row, keys[:FEWEST_ROWS])], newest)


def keyless(rows):
    return Count(("a",), rows)


def reading(users, step=None, **others):
    counts = {"users": users, **others}
    return Reading({("app", name): count for name, count in counts.items() if count}, step)


def gone(*readings):
    found = list(vanished_rows("db", readings))
    assert all((each.service, each.database, each.table) == ("db", "app", "users") for each in found)
    return [each.gone for each in found]


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ((20, 20, "update", 20, 10), [10]),
        ((21, 21, "update", 21, 11), []),
        ((40, 40, "update", 39, 0), [1]),
        ((40, 37, 34, "update", 17), []),
        ((40, 37, 34, "update", 16), [18]),
        ((0, 5, 5, "update", 0), [5]),
        ((0, 5, "update", 0), []),
        ((2, 30, "update", 2), []),
        ((5, 5, "update", None), []),
        ((None, None, "update", 0), []),
    ],
    ids=str,
)
def test_a_loss_counts_if_its_rows_had_settled_and_it_is_unusual(sizes, expected):
    step = sizes.index("update")
    counts = [keyless(size) for size in sizes if size != "update"]

    assert gone(*(reading(count, UPDATE if n == step else None) for n, count in enumerate(counts))) == expected


@pytest.mark.parametrize(("archived", "expected"), [(0, [5]), (4, [1]), (5, [])])
def test_an_empty_archive_explains_as_many_rows_as_it_gains(archived, expected):
    before = reading(keyless(5), archive=keyless(0))

    assert gone(before, reading(keyless(0), UPDATE, archive=keyless(archived))) == expected


LARGE = table(range(1000))
HUGE = table(range(1000), rows=1_000_000)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (LARGE, table(range(1100)), []),
        (LARGE, table(range(1300)), []),
        (LARGE, table(range(289), range(299, 1010)), [10]),
        (LARGE, table(range(300, 1300)), [300]),
        (HUGE, table(range(2000), rows=1_001_000), []),
        (table(range(20)), table(range(100, 500), rows=1_000_000), []),
        (HUGE, table(range(300, 1100), rows=999_800), [300]),
        (HUGE, table(range(1000), rows=599_999), [400_001]),
        (table(range(20)), table(range(20), edited=range(15)), [15]),
        (table(range(20)), table(range(20), edited=range(14)), []),
    ],
)
def test_a_sample_shows_lost_rows_only_as_far_as_it_reaches(before, after, expected):
    assert gone(reading(before), reading(after, UPDATE)) == expected


@pytest.mark.parametrize(("edited", "expected"), [("ab", []), ("abc", [20])])
def test_a_copy_in_a_new_table_has_half_of_a_rows_values(edited, expected):
    copy = table(range(20), edited=range(20), edited_columns=edited)

    assert gone(reading(table(range(20))), reading(table(), UPDATE, people=copy)) == expected


def test_a_large_table_that_moves_to_one_with_fewer_columns_loses_only_those():
    readings = [reading(LARGE), reading(table(), UPDATE, people=table(range(1000), columns="abc"))]

    assert [each.subject for each in vanished_rows("db", readings)] == ["users.d"]


def test_other_rows_in_a_table_that_was_sampled_are_no_archive():
    before = reading(table(range(20)), people=table(range(100, 500)))

    assert gone(before, reading(table(), UPDATE, people=table(range(100, 520)))) == [20]


def move(steps=(MIGRATION, UPDATE), *, earlier=None, last=range(8, 12), **others):
    """The migration copies the users 0 to 2 of 0 to 3, and the old version then adds the user 4."""
    copy = table(range(3))
    return [
        reading(table(range(4)), people=earlier, **others),
        reading(table(range(4)), steps[0], people=copy),
        reading(table(range(5)), steps[1], people=copy),
        reading(table(range(5)), people=table(range(3), last), added=table(range(50, 52))),
    ]


STRANDED = StrandedRows(service="db", database="app", table="users", rows=1, successor="people")


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        (move(dropped=table()), [STRANDED]),
        ([reading(table(range(4)), UPDATE), *move()], [STRANDED]),
        (move(earlier=table()), []),
        (move(last=()), []),
        (move((None, UPDATE)), []),
        (move((UPDATE, MIGRATION)), []),
        (move()[:3], []),
    ],
    ids=["moved", "second release", "no new table", "unused copy", "no migration", "migrated later", "not read again"],
)
def test_late_rows_are_stranded_only_if_the_new_version_writes_to_the_migrations_copy(readings, expected):
    assert list(stranded_rows("db", readings)) == expected
