"""Assignments from a deposed leader are rejected, even after a restart."""

import asyncio
from unittest.mock import AsyncMock, Mock, call

from orchestrator.agent.agent import Agent


def test_lower_term_is_rejected_and_higher_term_is_persisted() -> None:
    remember = AsyncMock()
    agent = Agent(
        "n1",
        "10.0.0.1",
        Mock(),
        managers=(),
        remember_managers=AsyncMock(),
        term=4,
        remember_term=remember,
        tls=Mock(),
        certificates=Mock(),
    )

    async def scenario() -> None:
        assert not await agent.obeys(3)
        assert await agent.obeys(4)
        remember.assert_not_awaited()
        assert await agent.obeys(6)
        assert not await agent.obeys(5)
        assert await agent.obeys(6)

    asyncio.run(scenario())
    assert remember.await_args_list == [call(6)]
