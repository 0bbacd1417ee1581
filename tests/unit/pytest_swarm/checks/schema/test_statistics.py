"""What samples of a database's statistics prove about a period that begins at 100 s."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.audits.release.schema import TableUse
from pytest_swarm.checks.schema.statistics import Connection, TableCounts, UseSample, sample_of, use_of


def sample(time: float, reads: int = 0, writes: int = 0, *idle_since: float | None) -> UseSample:
    connections = {
        pid: Connection(None, None, None) if since is None else Connection(1, True, since)
        for pid, since in enumerate(idle_since)
    }
    return UseSample(time, {"t": TableCounts(reads, writes)}, connections)


@pytest.mark.parametrize(
    ("during", "later", "expected"),
    [
        pytest.param([sample(100, 5, 5), sample(110, 6, 5)], [], (True, False), id="no connection remains"),
        pytest.param([sample(100), sample(110, 0, 0, 99)], [], (False, False), id="idle for long"),
        pytest.param([sample(100), sample(110, 0, 0, 109)], [], (None, None), id="just became idle"),
        pytest.param([sample(100), sample(110, 0, 0, None)], [sample(130, 0, 0, None)], (None, None), id="hidden"),
        pytest.param([sample(100), sample(110, 0, 0, 109), sample(111.2, 1, 0, 111.1)], [], (True, False), id="busy"),
        pytest.param([sample(100), sample(110, 0, 0, 109)], [sample(120, 1, 0, 109)], (None, False), id="late"),
        pytest.param([sample(100, 0, 0, 99), sample(110, 1, 1, 99)], [], (None, None), id="from the migration"),
        pytest.param(
            [sample(100, 0, 0, 99), sample(102, 1, 0, 99), sample(110, 1, 1, 99)], [], (True, None), id="before it woke"
        ),
        pytest.param([sample(100, 5, 5), sample(110, 0, 9)], [], (None, None), id="reset"),
    ],
)
def test_a_claim_needs_counts_that_belong_to_the_period(
    during: list[UseSample], later: list[UseSample], expected: tuple[bool | None, bool | None]
) -> None:
    use = use_of("t", during, 110, later)

    assert (use.read, use.written) == expected
    assert bool(use.reason) == (None in expected)


def test_an_old_or_silent_server_proves_nothing() -> None:
    idle = sample(110, 0, 0, 50)

    for last in (dataclasses.replace(idle, has_idle_timer=False), dataclasses.replace(idle, is_counting=False)):
        assert use_of("t", [sample(100), last], 110).read is None


def test_a_table_that_was_opened_is_not_unused() -> None:
    first = sample_of('["server", 100, 1, 0]\n["end"]', "shop")
    last = sample_of('["server", 110, 1, 0]\nshop\tt\t0\t0\nother\tu\t0\t0\n["end"]', "shop")

    assert use_of("t", [first, last], 110).read is None
    assert use_of("u", [first, last], 110) == TableUse(read=False, written=False, lacks_inserts=True)


@pytest.mark.parametrize(("inserts", "idle_since", "expected"), [(0, 99, True), (1, 99, False), (0, 109, False)])
def test_an_update_is_no_insert_and_an_unpublished_count_may_be_one(inserts, idle_since, expected) -> None:
    last = dataclasses.replace(sample(110, 0, 0, idle_since), tables={"t": TableCounts(4, 4, inserts=inserts)})

    assert use_of("t", [sample(100), last], 110).lacks_inserts is expected
