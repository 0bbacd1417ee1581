"""Oversized and malformed messages: which sessions they end, and which they must not."""

import asyncio

import aiohttp
import pytest

from orchestrator.manager.assignment_populator import truncate_to_size_limit
from orchestrator.model.files import FilePayload
from orchestrator.model.limits import MAX_AGENT_MESSAGE_BYTES, MAX_FILES_BYTES
from orchestrator.model.node import NodeDescription
from orchestrator.model.session import Heartbeat, Hello
from orchestrator.model.task import TaskState, TaskStatus
from orchestrator.pki import authority
from orchestrator.state.codec import encode_message
from tests.support.until import until
from tests.unit.orchestrator.manager.session_rig import DEADLINE_S, OWN, Rig


@pytest.mark.integration
def test_a_message_that_is_too_long_ends_the_session() -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: bool(rig.agent.received))
            session.report("t1", TaskStatus(TaskState.RUNNING, "x" * MAX_AGENT_MESSAGE_BYTES))
            await until(lambda: session.connected_to is None)
            assert rig.store.state.task("t1").status.state is not TaskState.RUNNING

    asyncio.run(scenario())


def test_files_are_limited_to_the_message_size() -> None:
    files = [FilePayload(f"f{number}", b"x" * 2**20) for number in range(40)]
    assert truncate_to_size_limit(files, "n1") == tuple(files[: MAX_FILES_BYTES // 2**20])


@pytest.mark.integration
@pytest.mark.parametrize(
    "message",
    [
        b"",
        b"\xff",
        b"[]",
        b"[[], {}]",
        b'["Hello", {}]',
        b'["Nothing", {}]',
        b"[" * 100_000,
        encode_message(Heartbeat(0)),
        encode_message(Hello("n1", NodeDescription("n1"), "10.1.0.5; reboot")),
        encode_message(Hello("n2", NodeDescription("n1"), "10.1.0.5")),
    ],
    ids=lambda message: repr(message[:20]),
)
def test_a_malformed_first_message_closes_the_session(message: bytes) -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running() as session:
            await until(lambda: session.connected_to is not None)
            url, tls = f"https://{rig.address}/session", authority.client_context(OWN)
            async with aiohttp.ClientSession() as http, http.ws_connect(url, ssl=tls) as socket:
                await socket.send_bytes(message)
                received = await socket.receive(timeout=DEADLINE_S)
                assert received.type in (aiohttp.WSMsgType.CLOSE, aiohttp.WSMsgType.CLOSED)
            # The node's own session stays open. The next hello repeats the status, in case load causes a reconnect.
            rig.agent.statuses = (("t1", TaskStatus(TaskState.RUNNING)),)
            session.report(*rig.agent.statuses[0])
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.RUNNING)
            assert rig.store.state.node("n1").address == "10.1.0.5"

    asyncio.run(scenario())


@pytest.mark.integration
@pytest.mark.parametrize(
    "message",
    [b"\xff", b"[[], {}]", b"[" * 100_000, b'["LogFrame", {"number": 1, "data": "\xe2\x82\xac"}]'],
    ids=["no text", "no name", "too deep", "an unknown log"],
)
def test_a_malformed_message_closes_at_most_its_own_session(message: bytes) -> None:
    async def scenario() -> None:
        rig = Rig()
        async with rig.running():
            await until(lambda: bool(rig.agent.received))
            url, tls = f"https://{rig.address}/session", authority.client_context(OWN)
            async with aiohttp.ClientSession() as http, http.ws_connect(url, ssl=tls) as socket:
                await socket.send_bytes(encode_message(await rig.agent.hello()))
                await socket.send_bytes(message)
            # This session superseded the node's own, which reconnects and reports the status in its hello.
            rig.agent.statuses = (("t1", TaskStatus(TaskState.RUNNING)),)
            await until(lambda: rig.store.state.task("t1").status.state is TaskState.RUNNING)

    asyncio.run(scenario())
