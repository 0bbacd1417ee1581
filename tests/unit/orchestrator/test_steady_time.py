"""The clock that excludes stalls of the machine."""

import asyncio
import time


def test_a_timeout_does_not_count_a_stall() -> None:
    async def scenario() -> None:
        async with asyncio.timeout(0.1):
            asyncio.get_running_loop().call_soon(time.sleep, 0.2)
            await asyncio.sleep(0.02)

    asyncio.run(scenario())


def test_sleep_takes_its_full_duration() -> None:
    began = time.monotonic()
    asyncio.run(asyncio.sleep(0.05))
    assert time.monotonic() - began >= 0.05
