"""Agents and leaders that predate deltas, and deltas that are lost in transit."""

import asyncio

import aiohttp
import pytest

from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments, Hello
from orchestrator.model.task import TaskState
from orchestrator.pki import authority
from orchestrator.state.actions import SetDesiredState
from orchestrator.state.codec import decode_message, encode_message
from tests.support.until import until
from tests.unit.orchestrator.manager.session_rig import DEADLINE_S, OWN, Rig

pytestmark = pytest.mark.integration


def test_an_older_agent_is_sent_everything() -> None:
    async def scenario() -> None:
        rig = Rig()
        rig.managers = []
        async with rig.running():
            url, tls = f"https://{rig.address}/session", authority.client_context(OWN)
            async with aiohttp.ClientSession() as http, http.ws_connect(url, ssl=tls) as socket:
                hello = encode_message(Hello("n1", NodeDescription("n1"), "10.1.0.5"))
                await socket.send_bytes(hello.replace(b',"takes_differences":false', b""))
                for _ in range(2):
                    received = decode_message(await socket.receive_bytes(timeout=DEADLINE_S))
                    assert isinstance(received, Assignments)
                    assert [task.id for task in received.tasks] == ["t1"]

    asyncio.run(scenario())


def test_an_older_leader_may_send_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    begin = AgentSession.from_hello
    monkeypatch.setattr(AgentSession, "from_hello", lambda hello: begin(replace(hello, supports_deltas=False)))

    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            await rig.store.propose((SetDesiredState("t1", TaskState.SHUTDOWN),))
            await until(lambda: rig.agent.received[-1].tasks[0].dispatched_state is TaskState.SHUTDOWN)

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
