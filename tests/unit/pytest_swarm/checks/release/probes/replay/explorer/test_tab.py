"""The explorer's wait for a page, without a browser."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from pytest_swarm.checks.release.probes.replay.explorer.tab import MAX_WAITS, Tab


class Navigating(Tab):
    """A tab whose page navigates during each wait, so that it cannot be surveyed."""

    waits = 0

    async def _call(self, function: str, argument: object = None) -> Any:
        return None

    async def _wait_for_rest(self) -> bool:
        self.waits += 1
        self._pages += 1
        return False


def test_a_page_that_keeps_navigating_does_not_count_as_explored() -> None:
    anything: Any = object()
    tab = Navigating(anything, anything)
    tab._page = anything

    with pytest.raises(TimeoutError):
        asyncio.run(tab.settle())

    assert tab.waits == MAX_WAITS
