"""Which queues only grow."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.states import (
    QueueName,
    QueueState,
    abandoned,
    merged,
    unconsumed,
)

MAIL = QueueName("redis", "mail")
IDLE = QueueState(waiting=0, has_grown=False, is_consumed=True)
BUSY = QueueState(waiting=3, has_grown=True, is_consumed=True)
GROWING = QueueState(waiting=3, has_grown=True, is_consumed=False)
RETIRED = QueueState(waiting=3, has_grown=False, is_consumed=False)


@pytest.mark.parametrize(
    ("before", "now", "is_abandoned", "is_unconsumed"),
    [
        (IDLE, GROWING, True, False),
        (None, GROWING, False, True),
        (GROWING, GROWING, False, False),
        (IDLE, BUSY, False, False),
        (None, BUSY, False, False),
        (BUSY, RETIRED, False, False),
    ],
)
def test_a_growing_queue_is_judged_by_its_past(
    before: QueueState | None, now: QueueState, is_abandoned: bool, is_unconsumed: bool
) -> None:
    earlier = {MAIL: before} if before else {}
    assert abandoned(earlier, {MAIL: now}) == [MAIL] * is_abandoned
    assert unconsumed(earlier, {MAIL: now}) == [MAIL] * is_unconsumed


def test_queues_of_one_name_are_merged() -> None:
    assert merged([(MAIL, GROWING), (MAIL, IDLE), (MAIL, RETIRED)]) == {MAIL: QueueState(6, True, True)}
