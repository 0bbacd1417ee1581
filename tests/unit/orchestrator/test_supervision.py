"""Supervision of background jobs, and the helpers that wait for them."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from orchestrator import clock, supervision
from orchestrator.supervision import (
    CRASHED,
    FAILING,
    Backoff,
    FailingJobs,
    cancel_and_wait,
    first_completed,
    start_supervised,
    wait_until,
)
from tests.support import virtual_time


async def _value() -> str:
    return "done"


async def _failure() -> None:
    raise OSError("no route")


class _Endless:
    """A job that never completes, and records its cancellation."""

    def __init__(self) -> None:
        self.was_cancelled = False

    async def run(self) -> None:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            self.was_cancelled = True
            raise


def test_first_completed_job_is_returned_and_the_other_cancelled() -> None:
    async def scenario() -> None:
        endless = _Endless()
        first, second = await first_completed(_value(), endless.run())
        assert first is not None
        assert first.result() == "done"
        assert second is None
        assert endless.was_cancelled

    asyncio.run(scenario())


def test_a_failure_is_left_to_the_caller() -> None:
    async def scenario() -> None:
        endless = _Endless()
        first, second = await first_completed(endless.run(), _failure())
        assert first is None
        assert second is not None
        with pytest.raises(OSError, match="no route"):
            second.result()

    asyncio.run(scenario())


def test_timeout_returns_no_task() -> None:
    async def scenario() -> None:
        one, other = _Endless(), _Endless()
        assert await first_completed(one.run(), other.run(), timeout_s=0.0) == (None, None)

    asyncio.run(scenario())


def test_a_cancelled_caller_leaves_nothing_behind() -> None:
    async def scenario() -> None:
        one, other = _Endless(), _Endless()
        caller = asyncio.ensure_future(first_completed(one.run(), other.run()))
        while len(asyncio.all_tasks()) < 4:
            await asyncio.sleep(0)
        await asyncio.sleep(0)
        caller.cancel()
        with pytest.raises(asyncio.CancelledError):
            await caller
        assert (one.was_cancelled, other.was_cancelled) == (True, True)

    asyncio.run(scenario())


def test_failed_job_restarts_while_the_others_continue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervision, "BACKOFF_MIN_S", 0.001)
    reported: list[dict[str, Any]] = []
    attempts: list[int] = []

    async def fails_twice() -> None:
        attempts.append(len(attempts))
        if len(attempts) < 3:
            raise RuntimeError("dump interrupted")

    async def scenario() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context))
        endless = _Endless()
        other = start_supervised(endless.run, "other")
        await start_supervised(fails_twice, "network")
        assert not other.done()
        await cancel_and_wait(other)
        assert endless.was_cancelled

    asyncio.run(scenario())
    assert attempts == [0, 1, 2]
    assert [context[FAILING] for context in reported] == ["network", "network"]
    assert not any(CRASHED in context for context in reported)


def test_failing_job_is_reported_until_it_is_healthy_again(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000.0
    monkeypatch.setattr(clock, "monotonic", lambda: now)
    failing = FailingJobs()
    assert failing.warnings() == []
    failing.record("session", RuntimeError())
    failing.record("network", OSError("no bridge"))
    failing.record("network", OSError("no table"))
    assert failing.warnings() == [
        "WARNING: swarmd: network is failing and will be retried: no table",
        "WARNING: swarmd: session is failing and will be retried: RuntimeError",
    ]
    now += supervision.BACKOFF_MAX_S + supervision.HEALTHY_AFTER_S + 1
    assert failing.warnings() == []


def test_backoff_doubles_up_to_its_maximum_and_resets() -> None:
    backoff = Backoff(0.1, 0.5)
    assert [backoff.next() for _ in range(5)] == [0.1, 0.2, 0.4, 0.5, 0.5]
    backoff.reset()
    assert backoff.next() == 0.1


def test_condition_is_checked_after_each_change_until_the_timeout() -> None:
    async def scenario() -> None:
        callbacks: list[Callable[[], None]] = []
        results = iter((False, False, True, False))

        def subscribe(callback: Callable[[], None]) -> Callable[[], None]:
            callbacks.append(callback)
            return callbacks.clear

        waiting = asyncio.create_task(wait_until(results.__next__, subscribe, 5.0))
        for _ in range(2):
            await asyncio.sleep(1.0)
            assert not waiting.done()
            callbacks[0]()
        assert await waiting
        assert (clock.monotonic(), callbacks) == (2.0, [])
        assert not await wait_until(results.__next__, subscribe, 5.0)
        assert (clock.monotonic(), callbacks) == (7.0, [])

    virtual_time.run(scenario())
