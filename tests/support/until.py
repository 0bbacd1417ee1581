"""Wait for a condition instead of sleeping for a fixed time."""

import asyncio
import time
from collections.abc import Callable

TIMEOUT_S = 20.0
"""Far longer than any expected wait; it only stops a test that hangs."""
POLL_INTERVAL_S = 0.005


async def until(
    condition: Callable[[], object], timeout_s: float = TIMEOUT_S, *, interval_s: float = POLL_INTERVAL_S
) -> None:
    """Poll the condition every `interval_s` seconds until it holds. Raises `TimeoutError`."""
    async with asyncio.timeout(timeout_s):
        while not condition():
            await asyncio.sleep(interval_s)


def wait_until(condition: Callable[[], object], timeout_s: float = TIMEOUT_S) -> None:
    """The blocking equivalent of `until`, for tests without an event loop."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(POLL_INTERVAL_S)
