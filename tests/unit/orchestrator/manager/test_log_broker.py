"""Log streams apply backpressure at their source, never block the session, and always end."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from orchestrator.manager import log_broker
from orchestrator.manager.log_broker import CREDIT_FRAMES, LogBroker
from orchestrator.model.session import LOG_WINDOW_FRAMES, LogCancel, LogCredit, LogFrame, LogRequest, ManagerMessage


class Nodes:
    """The broker's view of the sessions with the nodes "n1" and "n2"."""

    def __init__(self) -> None:
        self.sent: list[tuple[str, ManagerMessage]] = []
        self.broker = LogBroker(self.send)

    async def send(self, node_id: str, message: ManagerMessage) -> bool:
        self.sent.append((node_id, message))
        return node_id in ("n1", "n2")

    def numbers(self) -> list[int]:
        return [message.request_id for _, message in self.sent if isinstance(message, LogRequest)]


def run(scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(5):
            await scenario(Nodes())

    asyncio.run(bounded())


async def read_all(nodes: Nodes, *requests: tuple[str, LogRequest]) -> list[LogFrame]:
    return [frame async for frame in nodes.broker.logs(requests)]


def test_frames_carry_the_readers_stream_numbers_until_every_log_has_ended() -> None:
    async def scenario(nodes: Nodes) -> None:
        reading = asyncio.create_task(read_all(nodes, ("n1", LogRequest(7, "a")), ("n2", LogRequest(8, "b"))))
        await asyncio.sleep(0)
        first, second = nodes.numbers()
        nodes.broker.deliver("n2", LogFrame(second, 1, "two"))
        nodes.broker.deliver("n1", LogFrame(second, 1, "forged"))
        nodes.broker.deliver("n1", LogFrame(first, end=True))
        nodes.broker.deliver("n2", LogFrame(second, end=True))
        assert await reading == [LogFrame(8, 1, "two"), LogFrame(7, end=True), LogFrame(8, end=True)]
        assert [message for _, message in nodes.sent if isinstance(message, LogCancel)]
        nodes.broker.deliver("n2", LogFrame(second, 1, "late"))

    run(scenario)


def test_a_missing_or_closed_session_ends_the_nodes_logs() -> None:
    async def scenario(nodes: Nodes) -> None:
        assert await read_all(nodes, ("gone", LogRequest(1, "a", follow=True))) == [
            LogFrame(1, end=True, error="node gone is not available")
        ]
        reading = asyncio.create_task(read_all(nodes, ("n1", LogRequest(2, "a", follow=True))))
        await asyncio.sleep(0)
        nodes.broker.node_disconnected("n2")
        nodes.broker.node_disconnected("n1")
        assert await reading == [LogFrame(2, end=True, error="node n1 disconnected unexpectedly")]

    run(scenario)


def test_an_idle_stream_times_out_with_the_nodes_id(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_broker, "IDLE_TIMEOUT_S", 0.05)

    async def scenario(nodes: Nodes) -> None:
        reading = asyncio.create_task(read_all(nodes, ("n1", LogRequest(1, "a")), ("n2", LogRequest(2, "b"))))
        await asyncio.sleep(0)
        nodes.broker.deliver("n1", LogFrame(nodes.numbers()[0], end=True))
        assert await reading == [LogFrame(1, end=True), LogFrame(2, end=True, error="node n2 is not responding")]

    run(scenario)


def test_reading_grants_credit_and_the_buffer_stays_within_the_window() -> None:
    async def scenario(nodes: Nodes) -> None:
        logs = nodes.broker.logs([("n1", LogRequest(1, "a", follow=True))])
        first = asyncio.ensure_future(anext(logs))
        await asyncio.sleep(0)
        (number,) = nodes.numbers()
        for _ in range(LOG_WINDOW_FRAMES):
            nodes.broker.deliver("n1", LogFrame(number, 1, "x"))
        await first
        for _ in range(CREDIT_FRAMES - 1):
            await anext(logs)
        assert [m for _, m in nodes.sent if isinstance(m, LogCredit)] == [LogCredit(number, CREDIT_FRAMES)]

    run(scenario)
