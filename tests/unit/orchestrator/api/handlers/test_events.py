"""`/events`: the engine's stream merged with the cluster's changes."""

import json
import socket
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from orchestrator.api import context
from orchestrator.api.cluster_events_rules import event_of
from orchestrator.model.container import ContainerSpec
from orchestrator.model.node import Availability, NodeSpec, NodeState
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import START, FakeEngineClient, FakeLifecycle, add_node, single_node_cluster
from tests.support.until import wait_until
from tests.unit.orchestrator.api.client import Api, manager, run
from tests.unit.orchestrator.api.served import served

LOCAL = b'{"Type":"container","Action":"start"}\n'


def parse_events(text: bytes) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


def past(filters: str = "") -> list[dict[str, Any]]:
    """All events of a small history, as `docker events --since --until` shows it."""
    backend = single_node_cluster()
    node_id = add_node(backend, "n2")
    node = backend.state.node(node_id)
    backend.apply(act.UpdateNodeSpec(node_id, node.version, NodeSpec(availability=Availability.DRAIN)))
    backend.apply(act.SetNodeState(node_id, NodeState.DOWN))
    backend.apply(act.RemoveNode(node_id))
    engine = FakeEngineClient()
    engine.stream_ends.set()
    events: list[dict[str, Any]] = []

    async def scenario(api: Api) -> None:
        params = {"since": str(START - 1), "until": str(START + 1), "filters": filters}
        response = await api.response("GET", "/events", params=params)
        assert response.status == 200
        events.extend(parse_events(await response.read()))

    run(scenario, lifecycle=manager(backend), engine=engine)
    return events


@pytest.mark.integration
def test_past_events_include_changed_attributes() -> None:
    events = [event for event in past() if event["Type"] == "node" and event["Actor"]["Attributes"]["name"] == "n2"]
    assert [event["Action"] for event in events] == ["create", "update", "update", "remove"]
    assert events[1]["Actor"]["Attributes"] == {
        "name": "n2",
        "availability.old": "active",
        "availability.new": "drain",
    }
    assert events[2]["Actor"]["Attributes"] == {"name": "n2", "state.old": "ready", "state.new": "down"}
    assert (events[0]["scope"], events[0]["time"], events[0]["timeNano"]) == ("swarm", int(START), int(START * 10**9))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("filters", "count"),
    [
        ('{"type":["node"]}', 5),
        ('{"node":["n2"]}', 4),
        ('{"node":["n2"],"event":["remove"]}', 1),
        ('{"scope":["local"]}', 0),
        ('{"type":["network"],"event":["create"]}', 1),
        ('{"service":["n2"]}', 0),
        ('{"label":["name=n2"]}', 4),
    ],
)
def test_filters(filters: str, count: int) -> None:
    assert len(past(filters)) == count


@pytest.mark.integration
def test_noop_update_emits_an_event() -> None:
    """A second `docker stack deploy` of the same file makes such updates."""
    backend = single_node_cluster()
    engine = FakeEngineClient()
    engine.stream_ends.set()

    async def scenario(api: Api) -> None:
        await api.create()
        for kind in ("secrets", "configs"):
            assert (await api.call("POST", f"/{kind}/create", {"Name": "a", "Data": "YQ=="}))[0] == 201
        began = backend.state.history[-1].number
        for path in ("services/web", "secrets/a", "configs/a", "nodes/n1"):
            shown = (await api.call("GET", f"/{path}"))[1]
            update = f"/{path}/update?version={shown['Version']['Index']}"
            assert (await api.call("POST", update, shown["Spec"]))[0] == 200
        changes = [event_of(changed) for changed in backend.state.history if changed.number > began]
        assert [(event.kind, event.action, event.attributes) for event in changes if event] == [
            ("service", "update", (("name", "web"),)),
            ("secret", "update", (("name", "a"),)),
            ("config", "update", (("name", "a"),)),
            ("node", "update", (("name", "n1"),)),
        ]

    run(scenario, lifecycle=manager(backend), engine=engine)


def test_internal_bookkeeping_emits_no_event() -> None:
    backend = single_node_cluster()
    network = backend.state.ingress
    assert network is not None
    assert backend.leader_node_id is not None
    began = backend.state.history[-1].number
    backend.apply(act.SetNodeGateway(backend.leader_node_id, network.id, "10.0.0.2", ""))
    changes = [changed for changed in backend.state.history if changed.number > began]
    assert len(changes) == 2
    assert [event_of(changed) for changed in changes] == [None, None]


@pytest.mark.integration
def test_engine_and_cluster_events_are_merged() -> None:
    engine = FakeEngineClient(lines=[LOCAL])

    async def scenario(api: Api) -> None:
        response = await api.stream("/events")
        assert await response.content.readline() == LOCAL
        service_id = await api.create()
        created = json.loads(await response.content.readline())
        assert (created["Type"], created["Action"], created["Actor"]["ID"]) == ("service", "create", service_id)
        spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:2"}}}
        spec["Mode"] = {"Replicated": {"Replicas": 3}}
        version = api.backend.state.service(service_id).version
        assert (await api.response("POST", f"/services/{service_id}/update?version={version}", json=spec)).status == 200
        updated = json.loads(await response.content.readline())
        assert updated["Actor"]["Attributes"] == {
            "name": "web",
            "image.old": "nginx:1",
            "image.new": "nginx:2",
            "replicas.old": "1",
            "replicas.new": "3",
        }
        engine.stream_ends.set()
        assert await response.content.read() == b""

    run(scenario, engine=engine)


@pytest.mark.integration
def test_worker_streams_only_engine_events() -> None:
    engine = FakeEngineClient(lines=[LOCAL])
    engine.stream_ends.set()

    async def scenario(api: Api) -> None:
        response = await api.response("GET", "/events", params={"since": "1"})
        assert await response.read() == LOCAL
        assert engine.requests[-1][2] == {"since": "1"}

    run(scenario, lifecycle=FakeLifecycle(), engine=engine)


@pytest.mark.integration
def test_invalid_query_is_rejected() -> None:
    async def scenario(api: Api) -> None:
        for params in ({"since": "yesterday"}, {"filters": "{"}):
            assert (await api.response("GET", "/events", params=params)).status == 400

    run(scenario)


@pytest.mark.integration
@pytest.mark.parametrize("path", ["/events", "/services/web/logs?stdout=1&follow=1"])
def test_client_disconnect_is_not_logged_as_a_failure(
    path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(context, "DISCONNECT_CHECK_S", 0.01)
    backend = single_node_cluster()
    backend.apply(act.CreateService(Service("s", ServiceSpec("web", TaskSpec(ContainerSpec("nginx:1"))), 1)))
    with served(manager(backend), tmp_path / "api"), socket.socket(socket.AF_UNIX) as client:
        client.connect(str(tmp_path / "api"))
        client.send(f"GET {path} HTTP/1.1\r\nHost: docker\r\n\r\n".encode())
        assert client.recv(12) == b"HTTP/1.1 200"
        wait_until(lambda: backend.subscribers)
        client.close()
        wait_until(lambda: not backend.subscribers)
    assert "request failed" not in caplog.text


@pytest.mark.integration
def test_client_disconnect_during_replay_unsubscribes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def gone(response: web.StreamResponse, data: bytes) -> None:
        raise ConnectionResetError

    monkeypatch.setattr(web.StreamResponse, "write", gone)

    async def scenario(api: Api) -> None:
        await api.create()
        await api.response("GET", "/events", params={"since": str(START - 1)})
        assert api.backend.subscribers == []

    run(scenario)
