"""Which requests count as stalled by a migration."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.causes.stalls import migration_stalls
from pytest_swarm.analysis.cpu_pressure import CpuSample
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.guards import verdict
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.metrics import LOCK_KEY
from pytest_swarm.analysis.phases import Operation, split_into_phases
from tests.unit.pytest_swarm.books import record

Sent = tuple[str, float, float]
"""A route, when it was requested, and its latency."""


def ledger_of(*sent: Sent, name: str = "migration", paused: float | None = None) -> Ledger:
    """The operation lasts from 10 to 30 s, and an update follows. The load generator `paused` at 11 s."""
    records = [
        dataclasses.replace(
            record(number, at=at, seconds=seconds),
            method=route.split()[0],
            path=route.split()[1],
            stalled=paused if at + seconds > 11 else None,
        )
        for number, (route, at, seconds) in enumerate(sent)
    ]
    phases = split_into_phases(0, 60, [Operation(name, 10, 30), Operation("update", 30, 50)])
    return balance(records, [], phases, len(records))


def test_a_single_write_behind_a_lock_is_in_the_verdict() -> None:
    ledger = ledger_of(("POST /orders", 1, 0.012), ("POST /orders", 12, 18.0), ("GET /orders", 13, 0.01))

    assert str(verdict(ledger, list(migration_stalls(ledger)))) == (
        "0 of 3 lost in 1 update; POST /orders took 18.0 s instead of the usual 12 ms while the migration ran: "
        "check whether it locks a table (the budget key `slowest` fails such a run)"
    )


def test_the_longest_stall_is_named_and_other_routes_are_counted() -> None:
    sent = [("GET /a", 1, 0.1), ("GET /a", 9.9, 4), ("GET /a", 20, 3), ("PUT /b", 20, 10), ("PUT /b", 55, 1.5)]
    (found,) = migration_stalls(ledger_of(*sent, name="failed migration"))
    assert "PUT /b took 10.0 s instead of the usual 1.5 s while the migration ran, and 1 more route stalled" in str(
        found
    )


@pytest.mark.parametrize(
    "ledger",
    [
        pytest.param(ledger_of(("GET /a", 1, 0.01), ("GET /a", 12, 1.5)), id="hiccup"),
        pytest.param(ledger_of(("GET /a", 1, 3), ("GET /a", 12, 6), ("GET /b", 1, 0.01)), id="slow route"),
        pytest.param(ledger_of(*(("GET /a", 1, each) for each in (0.1, 0.1, 5)), ("GET /a", 12, 5)), id="varies"),
        pytest.param(ledger_of(("GET /a", 1, 0.01), ("GET /a", 29.8, 15)), id="held by the update"),
        pytest.param(ledger_of(("GET /a", 1, 0.01), ("GET /a", 12, 9), name="drain n2"), id="no migration"),
        pytest.param(ledger_of(("GET /a", 1, 0.01), ("GET /a", 10.5, 9), paused=8.5), id="own pause"),
        pytest.param(ledger_of(("GET /a", 12, 9)), id="nothing to compare with"),
    ],
)
def test_other_slow_requests_are_no_stall(ledger: Ledger) -> None:
    assert list(migration_stalls(ledger)) == []


def test_a_stall_is_not_blamed_on_a_lock_that_the_database_did_not_show() -> None:
    (found,) = migration_stalls(ledger_of(("GET /", 1, 0.01), ("GET /", 12, 3.0)), {LOCK_KEY: 0})

    assert "no lock was seen" in str(found)
    assert "locks a table" not in str(found)


@pytest.mark.parametrize(
    ("audited", "code"),
    [
        ({LOCK_KEY: 0}, Code.STALLED_WITHOUT_CPU),
        ({}, Code.STALLED_WITHOUT_CPU),
        ({LOCK_KEY: 2}, Code.STALLED_DURING_MIGRATION),
    ],
)
def test_a_shortage_of_cpu_explains_a_stall_unless_a_lock_was_seen(audited: dict[str, float], code: Code) -> None:
    busy = [CpuSample(second, second, idle_ticks=0, ticks=200 * second, cores=2) for second in range(30)]

    (found,) = migration_stalls(ledger_of(("GET /", 1, 0.01), ("GET /", 12, 3.0)), audited, cpu_samples=busy)

    assert found.kind is code
