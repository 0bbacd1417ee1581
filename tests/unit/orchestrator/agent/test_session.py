"""The agent's side of a session with an unresponsive manager; the rest is in `unit/manager/test_dispatcher.py`."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import Self

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from orchestrator.agent import session as session_module
from orchestrator.agent.session import Session
from orchestrator.model.node import NodeDescription
from orchestrator.model.session import Assignments, Heartbeat, Hello, LogFrame, LogRequest
from orchestrator.model.task import TaskState, TaskStatus

DEADLINE_S = 20.0


class Parts:
    """An agent that reports nothing on its own."""

    async def hello(self) -> Hello:
        return Hello("n1", NodeDescription("host"), "10.9.0.1", 0, (), ())

    def progress(self) -> Heartbeat:
        return Heartbeat(0, ())

    async def accepts_leader(self, term: int) -> bool:
        return True

    async def apply_assignments(self, assignments: Assignments) -> None:
        raise AssertionError("the manager sent no assignments")

    async def standalone_containers(self) -> Mapping[str, str]:
        return {}

    async def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        yield LogFrame(request.request_id, end=True)


class StalledSocket:
    """A socket that accepts the `Hello`, and then blocks on every send and receive."""

    def __init__(self) -> None:
        self.hello_received = asyncio.Event()

    async def send_bytes(self, data: bytes) -> None:
        if self.hello_received.is_set():
            await asyncio.Event().wait()
        self.hello_received.set()

    async def receive(self, timeout: float) -> None:
        await asyncio.Event().wait()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass


def test_full_outbox_ends_the_session(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the report would be lost. The next session's `Hello` resends all statuses."""
    monkeypatch.setattr(session_module, "OUTBOX_SIZE", 2)

    async def scenario() -> None:
        sockets = [StalledSocket(), StalledSocket()]
        connections = iter(sockets)

        async def connect(*_: object) -> StalledSocket:
            return next(connections)

        monkeypatch.setattr(Session, "_connect", connect)
        session = Session(Parts(), lambda: ("10.9.0.1:2377",), ssl.create_default_context)
        running = asyncio.create_task(session.run())
        await sockets[0].hello_received.wait()
        for _ in range(4):
            session.report("t1", TaskStatus(TaskState.RUNNING))
            await asyncio.sleep(0)
        await sockets[1].hello_received.wait()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))


@pytest.mark.integration
def test_connection_attempt_is_aborted_when_the_manager_is_considered_dead(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "CONNECT_TIMEOUT_S", 60.0)

    async def scenario() -> None:
        accepted: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
        server = await asyncio.start_server(lambda _, writer: accepted.put_nowait(writer), "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        session = Session(Parts(), lambda: (f"127.0.0.1:{port}",), ssl.create_default_context)
        running = asyncio.create_task(session.run())
        writers = [await accepted.get()]
        session.exclude(frozenset({"127.0.0.1"}))
        # The manager is tried again, because there is no other.
        writers.append(await accepted.get())
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        for writer in writers:
            writer.close()
        server.close()

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))


@pytest.mark.integration
def test_a_session_with_a_silent_manager_ends_without_its_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "PING_PERIOD_S", 60.0)
    connect = aiohttp.ClientSession.ws_connect
    monkeypatch.setattr(
        aiohttp.ClientSession,
        "ws_connect",
        lambda http, url, **rest: connect(http, url.replace("https", "http"), **rest),
    )

    async def scenario() -> None:
        sessions: asyncio.Queue[None] = asyncio.Queue()
        has_ended = asyncio.Event()

        async def fall_silent(request: web.BaseRequest) -> web.WebSocketResponse:
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            await socket.receive()
            sessions.put_nowait(None)
            await has_ended.wait()
            return socket

        async with RawTestServer(fall_silent) as server:
            session = Session(Parts(), lambda: (f"127.0.0.1:{server.port}",), ssl.create_default_context)
            running = asyncio.create_task(session.run())
            try:
                await sessions.get()
                session.exclude(frozenset({"127.0.0.1"}))
                await asyncio.wait_for(sessions.get(), 5.0)  # aiohttp's default is to wait for 10 s
            finally:
                has_ended.set()
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))


def test_dead_managers_are_tried_only_if_there_is_no_other() -> None:
    managers = ("10.9.0.1:2377", "10.9.0.2:2377")
    session = Session(Parts(), lambda: managers, ssl.create_default_context)
    session.exclude(frozenset({"10.9.0.1"}))
    assert session._candidate({}) == "10.9.0.2:2377"
    assert session._candidate({"10.9.0.2:2377": None}) is None
    session.exclude(frozenset({"10.9.0.1", "10.9.0.2"}))
    assert session._candidate({}) == "10.9.0.1:2377"


def test_renewed_session_sends_another_hello(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        sockets = [StalledSocket(), StalledSocket()]
        connections = iter(sockets)

        async def connect(*_: object) -> StalledSocket:
            return next(connections)

        monkeypatch.setattr(Session, "_connect", connect)
        session = Session(Parts(), lambda: ("10.9.0.1:2377",), ssl.create_default_context)
        session.reconnect()
        running = asyncio.create_task(session.run())
        await sockets[0].hello_received.wait()
        session.reconnect()
        await sockets[1].hello_received.wait()
        running.cancel()

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))
