"""The agent reports its node description to the managers only when it changes."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import Mock

from orchestrator.agent import agent as agent_module
from orchestrator.agent.agent import Agent
from orchestrator.interfaces import Adapters
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from tests.fakes.fake_engine import FakeEngine

OLD = NodeDescription("host", engine_labels=(("disk", "old"),))
NEW = replace(OLD, engine_labels=(("disk", "new"),))


class Engine(FakeEngine):
    """An engine that restarts twice, the second time with new labels."""

    def __init__(self) -> None:
        super().__init__()
        self.starts = iter((OLD, None, OLD, NEW))
        self.all_yielded = asyncio.Event()

    async def describe(self) -> NodeDescription:
        return OLD

    async def descriptions(self) -> AsyncIterator[NodeDescription]:
        description = next(self.starts, NEW)
        if description is None:
            raise OSError("the engine does not respond")
        yield description
        if description is NEW:
            self.all_yielded.set()
            await asyncio.Event().wait()


def test_changed_description_renews_the_session(monkeypatch) -> None:
    monkeypatch.setattr(agent_module, "ENGINE_RETRY_INTERVAL_S", 0.0)

    async def scenario() -> None:
        engine = Engine()
        agent = Agent(
            "n1",
            "10.0.0.1",
            Adapters(engine, Mock(), Mock(), Mock(), Mock(), Mock()),
            managers=(),
            persist_managers=Mock(),
            term=0,
            persist_term=Mock(),
            tls=Mock(),
            certificates=Mock(),
        )
        await agent._describe()
        monkeypatch.setattr(agent, "_session", Mock())
        watcher = asyncio.create_task(agent._watch_description())
        await engine.all_yielded.wait()
        watcher.cancel()
        assert agent._session.reconnect.call_count == 1

    asyncio.run(asyncio.wait_for(scenario(), 10.0))
