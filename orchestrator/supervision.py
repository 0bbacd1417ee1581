"""Supervises and awaits background jobs. A failed job is reported and restarted; the daemon keeps running."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar, overload

from orchestrator import clock


class Backoff:
    """Exponential backoff: each delay is twice the previous one, up to `maximum`."""

    def __init__(self, initial: float, maximum: float) -> None:
        self._initial = initial
        self._maximum = maximum
        self._delay = initial

    def next(self) -> float:
        """The next delay, in seconds."""
        delay, self._delay = self._delay, min(2 * self._delay, self._maximum)
        return delay

    def reset(self) -> None:
        """Return to the initial delay. Call this after a success."""
        self._delay = self._initial


First = TypeVar("First")
Second = TypeVar("Second")

BACKOFF_MIN_S, BACKOFF_MAX_S = 0.1, 10.0
HEALTHY_AFTER_S = 30.0
"""A job that ran this long without a failure counts as healthy again."""

FAILING = "failing job"
"""Key in the context of the event loop's exception handler: the name of a failed job that will be restarted."""
CRASHED = "crashed component"
"""Key in the same context: the name of a component whose in-memory state cannot be trusted. The daemon then exits with
an error, so that it is restarted."""


def start_supervised(job: Callable[[], Coroutine[Any, Any, None]], name: str) -> asyncio.Task[None]:
    """Run the job in a task until it returns. If it raises, it is restarted with backoff.

    The job must therefore be able to resume from any partial state that a failed attempt left.
    """
    return asyncio.create_task(_supervise(job, name), name=name)


def report_failure(name: str, error: Exception) -> None:
    """Report to the event loop's exception handler that this component failed and will be retried."""
    context = {"message": f"{name} failed and will be retried", "exception": error, FAILING: name}
    asyncio.get_running_loop().call_exception_handler(context)


class FailingJobs:
    """The jobs that failed recently, for `docker info`."""

    def __init__(self) -> None:
        self._failures: dict[str, tuple[float, Exception]] = {}

    def record(self, name: str, error: Exception) -> None:
        self._expire()
        self._failures[name] = (clock.monotonic(), error)

    def warnings(self) -> list[str]:
        """One line for each failing job, sorted by name."""
        self._expire()
        return [
            f"WARNING: swarmd: {name} is failing and will be retried: {str(error) or type(error).__name__}"
            for name, (_, error) in sorted(self._failures.items())
        ]

    def _expire(self) -> None:
        recent = clock.monotonic() - BACKOFF_MAX_S - HEALTHY_AFTER_S
        self._failures = {name: failure for name, failure in self._failures.items() if failure[0] > recent}


async def _supervise(job: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
    backoff = Backoff(BACKOFF_MIN_S, BACKOFF_MAX_S)
    while True:
        started_at = clock.monotonic()
        try:
            await job()
        except Exception as error:  # noqa: BLE001 - every error is reported, and the other jobs continue
            report_failure(name, error)
        else:
            return
        if clock.monotonic() - started_at >= HEALTHY_AFTER_S:
            backoff.reset()
        await asyncio.sleep(backoff.next())


async def cancel_and_wait(*tasks: asyncio.Task[Any]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


@overload
async def first_completed(
    first: Coroutine[Any, Any, First], second: Coroutine[Any, Any, Second], /, *, timeout_s: float | None = None
) -> tuple[asyncio.Task[First] | None, asyncio.Task[Second] | None]: ...


@overload
async def first_completed(
    *jobs: Coroutine[Any, Any, First], timeout_s: float | None = None
) -> Sequence[asyncio.Task[First] | None]: ...


async def first_completed(
    *jobs: Coroutine[Any, Any, Any], timeout_s: float | None = None
) -> Sequence[asyncio.Task[Any] | None]:
    """Run the jobs concurrently until the first completes or the timeout expires, then cancel and await the rest.

    Returns one entry per job: its task if it completed, else None. Call the task's `result` to learn whether the job
    failed.
    """
    tasks = [asyncio.create_task(job) for job in jobs]
    try:
        ended, _ = await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_and_wait(*tasks)
    return tuple(task if task in ended else None for task in tasks)


async def wait_set(event: asyncio.Event, timeout_s: float | None) -> bool:
    """Wait until the event is set. Returns False on timeout."""
    # Not `wait_for`: before Python 3.12 it may swallow a cancellation that coincides with the event.
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            return await event.wait()
    return False


async def wait_until(
    condition: Callable[[], bool], subscribe: Callable[[Callable[[], None]], Callable[[], None]], timeout_s: float
) -> bool:
    """Wait until the condition holds; it is checked after each change. Returns False on timeout.

    `subscribe` is that of a `Store`.
    """
    changed = asyncio.Event()
    unsubscribe = subscribe(changed.set)
    deadline = clock.monotonic() + timeout_s
    try:
        while not condition():
            changed.clear()
            if not await wait_set(changed, deadline - clock.monotonic()):
                return False
        return True
    finally:
        unsubscribe()
