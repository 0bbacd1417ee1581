"""Which downtime belongs in the headline."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.watch.outage import Outage, outage_of
from swarm_loadgen.record import ANSWERED, REFUSED, ClientRecord


def outage(
    *, gone: tuple[float, float] = (0, 0), hangs: tuple[float, float] = (0, 0), every: float = 0.1, spared: int = 0
) -> Outage:
    """The outage in a 20 s run whose command starts at 10 s. The service refuses connections, or responds late.

    `spared`: one in this many requests succeeds nevertheless.
    """
    records = []
    for number in range(round(20 / every)):
        due = number * every
        is_spared = spared and not number % spared
        fate = REFUSED if gone[0] <= due < gone[1] and not is_spared else ANSWERED
        ended = (hangs[1] if hangs[0] <= due < hangs[1] else due) + 0.01
        records.append(ClientRecord(f"w-{number:03}", "", due, due, request_class=fate, finished=ended))
    return outage_of(balance(records, [], split_into_phases(0, 20, [Operation("update", 10, 12)]), len(records)), 10)


@pytest.mark.parametrize(
    ("found", "seconds", "is_long", "is_open"),
    [
        (outage(), 0.1, False, False),
        (outage(gone=(11, 11.5)), 0.6, False, False),
        (outage(gone=(11, 14)), 3.1, True, False),
        (outage(hangs=(11, 14)), 3.1, True, False),
        (outage(hangs=(4, 8)), 0.1, False, False),
        (outage(gone=(15, 20)), 5.0, True, True),
        (outage(gone=(15, 20), spared=7), 0.7, False, False),
        (outage(every=2), 2.0, False, False),
    ],
    ids=["none", "short", "away", "hung", "before", "for-good", "now-and-then", "low-rate"],
)
def test_an_outage_lasts_while_no_request_succeeds(found: Outage, seconds: float, is_long: bool, is_open: bool) -> None:
    assert (round(found.seconds, 1), found.is_long, found.is_open) == (seconds, is_long, is_open)
