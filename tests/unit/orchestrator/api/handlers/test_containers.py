"""Standalone containers on cluster networks, including newly created networks."""

import asyncio
import json
from collections.abc import Mapping
from typing import Any

import pytest

from orchestrator.api import known_networks
from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.resolver_settings import ResolverSettings
from tests.fakes.cluster_backend import FakeLifecycle, single_node_cluster
from tests.support.until import until
from tests.unit.orchestrator.api.client import Api, manager, run
from tests.unit.orchestrator.api.networks_engine import LOCAL, Engine, create

pytestmark = pytest.mark.integration

LISTED = {
    "Id": "c" * 64,
    "HostConfig": {"NetworkMode": "webnet"},
    "NetworkSettings": {"Networks": {"webnet": {"NetworkID": f"{0:064d}"}, "mine": {"NetworkID": LOCAL["Id"]}}},
    "Mounts": [{"Source": "/run/own/t1/secret-0"}, {"Source": "/run/owner"}],
}
ATTACHED = AttachedNetwork("n" * 25, "webnet", "10.0.1.0/24", 4097, "10.0.1.2", attachable=True)
WORKER = LocalNode(LocalNodeState.ACTIVE, "w" * 25)


class ContainerEngine(Engine):
    """A fake engine that also creates containers, and records their create requests."""

    def __init__(self) -> None:
        super().__init__()
        self.created: list[Mapping[str, Any]] = []
        self.listed_with: list[Mapping[str, str]] = []

    @property
    def has_polled_again(self) -> bool:
        paths = [path for _, path, *_ in self.requests]
        return len(set(paths)) < len(paths)

    def _respond(self, method: str, path: str, params: Mapping[str, str], body: Mapping[str, Any] | None) -> Any:
        if path.endswith("/json"):
            self.listed_with.append(params)
            return [LISTED] if path.endswith("containers/json") else LISTED
        if path == "/containers/create":
            self.created.append(body or {})
            return {"Id": "c" * 64, "Warnings": []}
        return super()._respond(method, path, params, body)

    async def resolv_conf(self, settings: ResolverSettings) -> str:
        return f"/resolvers/{settings.nameservers[0]}"


def test_a_container_shows_the_clusters_networks_and_the_users_mounts() -> None:
    engine = ContainerEngine()
    engine.add_bridge(ATTACHED.network_id, "webnet")

    async def scenario(api: Api) -> None:
        filters = json.dumps({"network": [ATTACHED.network_id[:12]], "status": ["running"]})
        status, (listed,) = await api.call("GET", "/containers/json", params={"filters": filters})
        inspected = await api.call("GET", "/containers/some/json")
        assert (status, inspected) == (200, (200, listed))
        networks = listed["NetworkSettings"]["Networks"]
        assert {name: endpoint["NetworkID"] for name, endpoint in networks.items()} == {
            "webnet": ATTACHED.network_id,
            "mine": LOCAL["Id"],
        }
        assert listed["Mounts"] == [{"Source": "/run/owner"}]

    run(scenario, engine=engine)
    assert json.loads(engine.listed_with[0]["filters"]) == {
        "network": {ATTACHED.network_id[:12]: True, f"{0:064d}": True},
        "status": ["running"],
    }
    lists = [path for _, path, _, _ in engine.requests if path == "/networks"]
    assert len(lists) == 2, "the networks are listed for the filter and for the first unknown id alone"


def run_on(api: Api, network: str) -> Any:
    return api.call("POST", "/containers/create", {"Image": "i", "HostConfig": {"NetworkMode": network}})


@pytest.mark.parametrize("text", ["webnet", "id"])
def test_create_waits_for_a_new_network(text: str) -> None:
    engine, lifecycle = ContainerEngine(), manager(single_node_cluster())

    async def scenario(api: Api) -> None:
        network_id = await create(api, "webnet", Attachable=True)
        engine.requests.clear()
        running = asyncio.create_task(run_on(api, network_id if text == "id" else text))
        await until(lambda: engine.has_polled_again)
        assert engine.created == []
        lifecycle.network_configuration = NetworkConfiguration(networks=(replace(ATTACHED, network_id=network_id),))
        engine.add_bridge(network_id, "webnet")
        assert (await running)[0] == 201
        (body,) = engine.created
        assert body["HostConfig"]["NetworkMode"] == "webnet"
        assert [mount["Source"] for mount in body["HostConfig"]["Mounts"]] == ["/resolvers/10.0.1.2"]
        assert body["HostConfig"]["Dns"] == ["10.0.1.2"]

    run(scenario, lifecycle=lifecycle, engine=engine)


def test_worker_waits_for_a_network_that_it_does_not_know_yet() -> None:
    engine, lifecycle = ContainerEngine(), FakeLifecycle(local=WORKER)

    async def scenario(api: Api) -> None:
        running = asyncio.create_task(run_on(api, "webnet"))
        await until(lambda: engine.has_polled_again)
        assert engine.created == []
        lifecycle.network_configuration = NetworkConfiguration(networks=(ATTACHED,))
        engine.add_bridge(ATTACHED.network_id, "webnet")
        assert (await running)[0] == 201
        assert engine.created[0]["HostConfig"]["Mounts"]

    run(scenario, lifecycle=lifecycle, engine=engine)


def test_unknown_network_is_passed_to_the_engine_after_a_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(known_networks, "UNKNOWN_NETWORK_TIMEOUT_S", 0.1)
    for lifecycle in (FakeLifecycle(), FakeLifecycle(local=WORKER), manager(single_node_cluster())):
        engine = ContainerEngine()

        async def scenario(api: Api, engine: ContainerEngine = engine) -> None:
            assert (await run_on(api, "nowhere"))[0] == 201
            assert engine.created == [{"Image": "i", "HostConfig": {"NetworkMode": "nowhere"}}]

        run(scenario, lifecycle=lifecycle, engine=engine)


@pytest.mark.parametrize(("address", "expected"), [("10.0.1.250", 201), ("10.0.1.7", 400), ("x", 201), ("", 201)])
def test_static_address_must_be_in_the_node_range(address: str, expected: int) -> None:
    engine, lifecycle = ContainerEngine(), manager(single_node_cluster())

    async def scenario(api: Api) -> None:
        network_id = await create(api, "webnet", Attachable=True)
        attached = replace(ATTACHED, network_id=network_id, standalone_ip_range="10.0.1.248/29")
        lifecycle.network_configuration = NetworkConfiguration(networks=(attached,))
        engine.add_bridge(network_id, "webnet")
        for text in ("webnet", network_id):
            endpoints = {text: {"IPAMConfig": {"IPv4Address": address}}}
            body = {"Image": "i", "NetworkingConfig": {"EndpointsConfig": endpoints}}
            assert (await api.call("POST", "/containers/create", body))[0] == expected

    run(scenario, lifecycle=lifecycle, engine=engine)


def test_non_attachable_network_is_rejected() -> None:
    engine = ContainerEngine()

    async def scenario(api: Api) -> None:
        await create(api, "closed")
        status, response = await run_on(api, "closed")
        assert (status, "network closed not manually attachable" in response["message"]) == (403, True)
        assert engine.created == []
        # Local and predefined networks are left to the engine.
        for network in ("mine", "bridge", "host"):
            assert (await run_on(api, network))[0] == 201

    run(scenario, engine=engine)
