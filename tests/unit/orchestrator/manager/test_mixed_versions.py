"""Agents that are too old, and deltas that are lost in transit."""

import asyncio

import aiohttp
import pytest

from orchestrator.model.node import NodeDescription
from orchestrator.model.session import Hello
from orchestrator.model.task import TaskState
from orchestrator.pki import authority
from orchestrator.state.actions import SetDesiredState
from orchestrator.state.codec import encode_message
from tests.support.until import until
from tests.unit.orchestrator.manager.session_rig import DEADLINE_S, OWN, Rig

pytestmark = pytest.mark.integration


def test_an_older_agent_is_rejected() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.managers = []
        async with rig.running():
            url, tls = f"https://{rig.address}/session", authority.client_context(OWN)
            async with aiohttp.ClientSession() as http, http.ws_connect(url, ssl=tls) as socket:
                hello = encode_message(Hello("n1", NodeDescription("n1"), "10.1.0.5"))
                await socket.send_bytes(hello)
                received = await socket.receive(timeout=DEADLINE_S)
                assert (received.type, received.extra) == (aiohttp.WSMsgType.CLOSE, "this node's swarmd is too old")

    asyncio.run(scenario())


def test_an_agent_that_misses_a_delta_is_resynchronized() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            session._assembler._tasks.clear()
            await until(lambda: session.connected_to is None)
            await until(lambda: session.connected_to is not None)
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            await until(lambda: rig.agent.received[-1].tasks[0].dispatched_state is TaskState.SHUTDOWN)

    asyncio.run(scenario())
