"""A row of an unexpected form is a read error that quotes no value. Any other exception would end the whole check."""

import json
from types import SimpleNamespace

import pytest

from pytest_swarm.checks.schema import statistics
from pytest_swarm.checks.schema.probes import ServerProbe
from pytest_swarm.stack.database import catalog
from pytest_swarm.stack.database.container_access import read_errors
from pytest_swarm.stack.database.logins import MYSQL, POSTGRES

SECRET = "Jane Roe"
ODD_VALUES = (None, SECRET, 7, 0.5, True, [SECRET], {SECRET: 1})


def probe(dialect, *results):
    """The server returns each of the results in turn, and then repeats the last."""
    remaining = list(results)
    server = SimpleNamespace(
        dialect=dialect,
        rows=lambda *_: remaining.pop(0) if remaining[1:] else remaining[0],
        explain=lambda text, _: text,
    )
    return ServerProbe(server, ["shop"], ())


def read_sample(rows):
    sample = statistics.sample_of("\n".join(map(json.dumps, [*rows, ["end"]])), "shop")
    return statistics.use_of("orders", [sample, sample], 0.0)


READERS = {
    "catalog": (
        catalog.snapshot_of,
        [
            ["column", "shop", "orders", "id", "int", 0, 1, 1, 0, "utf8mb4", "0"],
            ["constraint", "shop", "orders", "key", "unique", None, "UNIQUE (`id`)"],
        ],
    ),
    "statistics": (
        read_sample,
        [["server", 100.5, True, True], ["connection", 7, 90.0, True, 99.0], ["table", "shop", "orders", 1, 2, 0, 1]],
    ),
    "sessions": (
        lambda rows: (probe(POSTGRES, rows).waits(9.0), probe(POSTGRES, rows).queries()),
        [[1, "SELECT 1 FROM orders", 2.0, 2.0, True, [2]], [2, "UPDATE orders SET a = 1", 3.0, 3.0, False, None]],
    ),
    "counts": (
        lambda rows: sum(count.rows or 0 for count in probe(POSTGRES, rows, []).counts().values()),
        [["shop", "orders", ["id"], 2]],
    ),
    "tables of MySQL": (
        lambda rows: probe(MYSQL, rows, [[2]], [[0, 0, ["0123456789ab"]]]).counts(),
        [["shop", "orders", "id", "int", 1, None]],
    ),
    "keys": (
        lambda rows: probe(POSTGRES, [["shop", "orders", ["id", "item"], 1, [], ["id"], "orders"]], rows).counts(),
        [[0, 0, ["0123456789ab", None]]],
    ),
}


def damaged(rows):
    """Yield the rows with one value replaced, one row cut short, or one row missing."""
    for index, row in enumerate(rows):
        yield [*rows[:index], *rows[index + 1 :]]
        for position in range(len(row)):
            variants = [row[:position], *([*row[:position], value, *row[position + 1 :]] for value in ODD_VALUES)]
            yield from ([*rows[:index], variant, *rows[index + 1 :]] for variant in variants)


@pytest.mark.parametrize("name", READERS)
def test_a_damaged_row_is_read_or_refused(name):
    read, rows = READERS[name]
    assert read(rows)
    messages = []

    for variant in damaged(rows):
        try:
            read(variant)
        except read_errors() as error:
            messages.append(str(error))

    assert messages
    assert [message for message in messages if SECRET in message] == []
