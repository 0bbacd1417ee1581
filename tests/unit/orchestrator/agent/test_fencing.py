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
        persist_managers=AsyncMock(),
        term=4,
        persist_term=remember,
        tls=Mock(),
        certificates=Mock(),
    )

    async def scenario() -> None:
        assert not await agent.accepts_leader(3)
        assert await agent.accepts_leader(4)
        remember.assert_not_awaited()
        assert await agent.accepts_leader(6)
        assert not await agent.accepts_leader(5)
        assert await agent.accepts_leader(6)

    asyncio.run(scenario())
    assert remember.await_args_list == [call(6)]
