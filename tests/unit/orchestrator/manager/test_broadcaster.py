"""One agent's outbox."""

import asyncio
from collections.abc import Callable

from orchestrator import clock
from orchestrator.manager.broadcaster import Outbox
from orchestrator.model.session import AssignmentsDelta
from tests.support import virtual_time

FIRST, SECOND = AssignmentsDelta(1, 0), AssignmentsDelta(2, 0)
PERIOD_S = 5.0


def finding(*found: AssignmentsDelta | None) -> Callable[[], AssignmentsDelta | None]:
    """A callback that returns these values in order, and fails on any further call."""
    return iter(found).__next__


def test_a_queued_update_is_sent_once_and_immediately() -> None:
    async def scenario() -> None:
        outbox = Outbox()
        waiting = asyncio.create_task(outbox.next(PERIOD_S))
        await asyncio.sleep(1.0)
        assert outbox.offer(finding(FIRST))
        assert await waiting == FIRST
        assert clock.monotonic() == 1.0
        assert await outbox.next(PERIOD_S) is None
        assert clock.monotonic() == PERIOD_S

    virtual_time.run(scenario())


def test_a_round_without_an_update_does_not_wake_the_sender() -> None:
    async def scenario() -> None:
        outbox = Outbox()
        waiting = asyncio.create_task(outbox.next(PERIOD_S))
        await asyncio.sleep(1.0)
        assert not outbox.offer(finding(None))
        assert await waiting is None
        assert clock.monotonic() == PERIOD_S

    virtual_time.run(scenario())


def test_rounds_are_skipped_during_a_send_and_made_up_once_afterwards() -> None:
    async def scenario() -> None:
        outbox = Outbox()
        assert outbox.offer(finding(FIRST))
        assert not outbox.offer(finding())
        assert await outbox.next(PERIOD_S) == FIRST
        with outbox.sending():
            assert not outbox.offer(finding())
        # The sender catches up on the skipped rounds immediately.
        assert await outbox.next(PERIOD_S) is None
        assert clock.monotonic() == 0.0
        assert outbox.offer(finding(SECOND))
        assert await outbox.next(PERIOD_S) == SECOND
        with outbox.sending():
            pass
        assert await outbox.next(PERIOD_S) is None
        assert clock.monotonic() == PERIOD_S

    virtual_time.run(scenario())
