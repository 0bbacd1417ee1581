"""The virtual clock."""

import asyncio

import pytest

from orchestrator import clock
from tests.support import virtual_time


def test_an_hour_passes_instantly_on_every_clock() -> None:
    async def scenario() -> tuple[float, float]:
        now, monotonic = clock.now(), clock.monotonic()
        await asyncio.sleep(3600)
        return clock.now() - now, clock.monotonic() - monotonic

    before = clock.monotonic()
    assert virtual_time.run(scenario()) == (pytest.approx(3600), pytest.approx(3600))
    assert clock.monotonic() - before < 60


def test_deadlock_raises() -> None:
    async def scenario() -> None:
        await asyncio.Event().wait()

    with pytest.raises(RuntimeError, match="all tasks wait"):
        virtual_time.run(scenario())
