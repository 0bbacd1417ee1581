"""A remote worker records on its master's clock."""

from __future__ import annotations

import pytest

from swarm_loadgen.distributed.clock_offset import ClockOffset, shift
from swarm_loadgen.record import ClientRecord


def test_a_delayed_reply_does_not_move_the_estimate() -> None:
    offset = ClockOffset()
    offset.add(sent=10.0, master_time=1010.001, received=10.002)
    offset.add(sent=11.0, master_time=1011.001, received=11.9)

    assert offset.seconds == pytest.approx(1000.0)


def test_the_estimate_follows_a_clock_that_drifts() -> None:
    offset = ClockOffset()
    offset.add(sent=0.0, master_time=1000.0, received=0.0)
    for second in range(1, 400):
        offset.add(sent=second, master_time=second + 1000.501, received=second + 0.002)

    assert offset.seconds == pytest.approx(1000.5)


def test_a_shift_keeps_the_latency_and_the_missing_stages() -> None:
    record = ClientRecord("run-1", "", 100.0, 5.0, connected=100.25, finished=101.0, finished_monotonic=6.0)

    shift(record, -60.0)

    assert (record.scheduled, record.connected, record.sent, record.finished) == (40.0, 40.25, None, 41.0)
    assert record.seconds == 1.0
