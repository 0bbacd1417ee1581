"""Runs and awaits background jobs (duties). A failed job is reported and restarted; the daemon keeps running."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar, overload

from orchestrator import clock


class Backoff:
    """Pauses between attempts: each is twice as long as the one before, up to the longest."""

    def __init__(self, first: float, longest: float) -> None:
        self._first = first
        self._longest = longest
        self._pause = first

    def next(self) -> float:
        """The next pause, in seconds."""
        pause, self._pause = self._pause, min(2 * self._pause, self._longest)
        return pause

    def reset(self) -> None:
        """Start again with the first pause. Call this after a success."""
        self._pause = self._first


First = TypeVar("First")
Second = TypeVar("Second")

FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 10.0
HEALTHY_AFTER_S = 30.0
"""A duty that ran this long without a failure counts as healthy again."""

FAILING = "failing duty"
"""Key in the context of the event loop's exception handler: the name of a duty that failed and is started again."""
CRASHED = "crashed duty"
"""Also a key there: the name of a part whose memory cannot be trusted any more. The daemon then ends with an error,
so that it is started again."""


def start_duty(work: Callable[[], Coroutine[Any, Any, None]], name: str) -> asyncio.Task[None]:
    """Run the work in a task until it returns. If it raises, it is started again after a pause.

    So the work must be able to start over whatever its last attempt left half done.
    """
    return asyncio.create_task(_keep_running(work, name), name=name)


def report_failure(name: str, error: Exception) -> None:
    """Tell the event loop's exception handler that this part failed and is tried again."""
    context = {"message": f"{name} failed and will be retried", "exception": error, FAILING: name}
    asyncio.get_running_loop().call_exception_handler(context)


class FailingDuties:
    """The duties that failed recently, for `docker info`."""

    def __init__(self) -> None:
        self._failures: dict[str, tuple[float, Exception]] = {}

    def note(self, name: str, error: Exception) -> None:
        self._forget_old()
        self._failures[name] = (clock.monotonic(), error)

    def warnings(self) -> list[str]:
        """One line for each failing duty, sorted by name."""
        self._forget_old()
        return [
            f"WARNING: swarmd: {name} is failing and will be retried: {str(error) or type(error).__name__}"
            for name, (_, error) in sorted(self._failures.items())
        ]

    def _forget_old(self) -> None:
        recent = clock.monotonic() - LONGEST_PAUSE_S - HEALTHY_AFTER_S
        self._failures = {name: failure for name, failure in self._failures.items() if failure[0] > recent}


async def _keep_running(work: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
    pauses = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)
    while True:
        started_at = clock.monotonic()
        try:
            await work()
        except Exception as error:  # noqa: BLE001 - every error is reported, and the other duties go on
            report_failure(name, error)
        else:
            return
        if clock.monotonic() - started_at >= HEALTHY_AFTER_S:
            pauses.reset()
        await asyncio.sleep(pauses.next())


async def end_duties(*duties: asyncio.Task[Any]) -> None:
    for duty in duties:
        duty.cancel()
    await asyncio.gather(*duties, return_exceptions=True)


@overload
async def first_ended(
    first: Coroutine[Any, Any, First], second: Coroutine[Any, Any, Second], /, *, timeout_s: float | None = None
) -> tuple[asyncio.Task[First] | None, asyncio.Task[Second] | None]: ...


@overload
async def first_ended(
    *works: Coroutine[Any, Any, First], timeout_s: float | None = None
) -> Sequence[asyncio.Task[First] | None]: ...


async def first_ended(
    *works: Coroutine[Any, Any, Any], timeout_s: float | None = None
) -> Sequence[asyncio.Task[Any] | None]:
    """Run the works in parallel until one ends or the time is over. Then cancel the others, and wait for their end.

    Returns one entry for each work: its task if it ended by itself, else None. Call the task's `result` if you need to
    know whether the work failed.
    """
    tasks = [asyncio.create_task(work) for work in works]
    try:
        ended, _ = await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await end_duties(*tasks)
    return tuple(task if task in ended else None for task in tasks)


async def wait_set(event: asyncio.Event, timeout_s: float | None) -> bool:
    """Wait until the event is set. Returns whether that was in time."""
    # Not `wait_for`: before Python 3.12 it may swallow a cancellation that comes with the event.
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            return await event.wait()
    return False


async def wait_until(
    condition: Callable[[], bool], subscribe: Callable[[Callable[[], None]], Callable[[], None]], timeout_s: float
) -> bool:
    """Wait until the condition holds, which is asked after each change. Returns whether that was in time.

    `subscribe` is that of a `Store`.
    """
    changed = asyncio.Event()
    unsubscribe = subscribe(changed.set)
    ends_at = clock.monotonic() + timeout_s
    try:
        while not condition():
            changed.clear()
            if not await wait_set(changed, ends_at - clock.monotonic()):
                return False
        return True
    finally:
        unsubscribe()
