"""The limit on concurrent clients of log and event streams."""

import pytest

from orchestrator.api import context
from tests.unit.orchestrator.api.client import Api, run


@pytest.mark.integration
def test_stream_clients_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(context, "MAX_STREAM_CLIENTS", 2)

    async def scenario(api: Api) -> None:
        await api.create()
        streams = [await api.stream("/events"), await api.stream("/events")]
        message = "more than 2 clients are following logs and events on this node"
        for path in ("/events", "/services/web/logs?stdout=1"):
            assert await api.call("GET", path) == (503, {"message": message})
        for stream in streams:
            stream.close()

    run(scenario)


def test_finished_stream_releases_its_slot() -> None:
    stream_clients = context.StreamClients(context.MAX_STREAM_CLIENTS - 1)
    for _ in range(3):
        with stream_clients.slot():
            assert stream_clients.count == context.MAX_STREAM_CLIENTS
    assert stream_clients.count == context.MAX_STREAM_CLIENTS - 1
