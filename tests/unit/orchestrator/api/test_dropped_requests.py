"""A client that drops a request is no fault of swarmd, so the log has no traceback for it."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from types import SimpleNamespace
from unittest import mock

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from orchestrator.api.app import Handler, error_middleware
from orchestrator.manager.forwarding import Forwarder, LeaderTracker
from tests.unit.orchestrator.manager.test_forwarding import FollowerStore


@contextlib.asynccontextmanager
async def leader_response(*_: object, **__: object) -> AsyncIterator[SimpleNamespace]:
    async def chunks() -> AsyncIterator[bytes]:
        yield b"[]"

    yield SimpleNamespace(status=200, headers={}, content=SimpleNamespace(iter_any=chunks))


async def forward(request: web.Request) -> web.StreamResponse:
    store = FollowerStore()
    store.follow("127.0.0.2")
    leaders = LeaderTracker(store)
    forwarder = Forwarder(leaders, mock.Mock())
    try:
        with mock.patch.object(aiohttp.ClientSession, "request", leader_response):
            return await forwarder.forward(request)
    finally:
        await forwarder.close()
        leaders.close()


def serve(handler: Handler, *, is_connected: bool, fails_in: str = "") -> None:
    """Handle a request whose client may have left, which aiohttp notices in the call `fails_in`."""

    async def handle() -> None:
        connection = mock.AsyncMock(transport=mock.Mock(is_closing=lambda: not is_connected), output_size=0)
        connection.enable_chunking = connection.send_headers = connection.set_read_chunk_size = mock.Mock()
        connection.readany.return_value = b""
        if fails_in:
            getattr(connection, fails_in).side_effect = aiohttp.ClientConnectionResetError("the connection is closed")
        request = make_mocked_request(
            "POST", "/services/create", writer=connection, payload=connection, transport=connection.transport
        )
        await error_middleware(request, handler)

    asyncio.run(handle())


@pytest.mark.parametrize("fails_in", ["readany", "write_headers", "write", "write_eof"])
def test_a_forwarded_request_that_its_client_drops_is_one_quiet_line(
    fails_in: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "orchestrator")

    serve(forward, is_connected=False, fails_in=fails_in)

    assert [(record.levelname, record.exc_info) for record in caplog.records] == [("DEBUG", None)]


@pytest.mark.parametrize("error", [aiohttp.ClientPayloadError, aiohttp.ServerDisconnectedError, TimeoutError])
def test_a_leader_that_dies_during_its_response_is_one_line(error, caplog, monkeypatch) -> None:
    @contextlib.asynccontextmanager
    async def cut_response(*_, **__):
        async def chunks():
            yield b"["
            raise error

        yield SimpleNamespace(status=200, headers={}, content=SimpleNamespace(iter_any=chunks))

    caplog.set_level(logging.INFO, "orchestrator")
    monkeypatch.setitem(globals(), "leader_response", cut_response)

    serve(forward, is_connected=True)

    assert [(record.levelname, record.exc_info) for record in caplog.records] == [("INFO", None)]


@pytest.mark.parametrize(("error", "is_connected"), [(ConnectionResetError, True), (KeyError, False)])
def test_any_other_error_keeps_its_traceback(
    error: type[Exception], is_connected: bool, caplog: pytest.LogCaptureFixture
) -> None:
    serve(mock.AsyncMock(side_effect=error), is_connected=is_connected)

    (record,) = caplog.records
    assert record.exc_info
    assert record.exc_info[0] is error
