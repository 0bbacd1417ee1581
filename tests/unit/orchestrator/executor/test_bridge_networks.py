"""The engine's bridge networks when they differ from the cluster's networks."""

import asyncio
from typing import Any

import pytest

from orchestrator.executor.bridge_networks import DockerBridgeNetworks, network_body
from orchestrator.executor.engine_client import EngineError
from orchestrator.interfaces import NetworkRejected
from orchestrator.model.docker import OPTION_MTU
from orchestrator.model.network import AttachedNetwork
from orchestrator.model.replacing import replace


class Engine:
    """An engine that has one network, with a container attached to it."""

    def __init__(self, body: dict[str, Any]) -> None:
        self.existing = {**body, "Id": "e1", "Containers": {"c1": {}}}

    async def call(self, method: str, path: str, *_: object, **__: object) -> Any:
        if method == "DELETE":
            raise EngineError(403, "error while removing network: network webnet id e1 has active endpoints")
        return [self.existing] if path == "networks" else self.existing


def a_network(gateway: str) -> AttachedNetwork:
    return AttachedNetwork("n1", "webnet", "10.0.1.0/24", 4097, gateway)


def test_changed_gateway_with_an_attached_container_raises_network_refused() -> None:
    engine = Engine(network_body(a_network("10.0.1.2"), "sw-n1"))
    networks = DockerBridgeNetworks(engine)  # type: ignore[arg-type]
    with pytest.raises(NetworkRejected, match="has active endpoints"):
        asyncio.run(networks.ensure(a_network("10.0.1.3"), "sw-n1"))


def test_containers_see_the_network_by_its_own_name() -> None:
    """`docker ps --filter network=webnet` relies on this name."""
    assert network_body(a_network("10.0.1.2"), "sw-n1")["Name"] == "webnet"


@pytest.mark.parametrize(
    ("requested", "mtu"), [((), "1450"), (("1400",), "1400"), (("9000",), "1450"), (("0",), "1450")]
)
def test_requested_mtu_is_capped_at_the_tunnel_mtu(requested: tuple[str, ...], mtu: str) -> None:
    options = tuple((OPTION_MTU, value) for value in requested)
    assert network_body(replace(a_network("10.0.1.2"), options=options), "sw-n1")["Options"][OPTION_MTU] == mtu


def test_network_in_use_under_another_name_is_kept() -> None:
    """An earlier version created the network, or its name was in use at the time."""
    engine = Engine(network_body(a_network("10.0.1.2"), "sw-n1") | {"Name": "swarm-n1"})
    networks = DockerBridgeNetworks(engine)  # type: ignore[arg-type]
    assert asyncio.run(networks.ensure(a_network("10.0.1.2"), "sw-n1"))
    assert networks.name_of("n1") == "swarm-n1"


POOL = {"Subnet": "10.0.1.0/24", "Gateway": "10.0.1.2"}
OPTIONS = network_body(a_network("10.0.1.2"), "sw-n1")["Options"]


def ensure_with(reported: dict[str, Any]) -> bool:
    engine = Engine(network_body(a_network("10.0.1.2"), "sw-n1") | reported)
    return asyncio.run(DockerBridgeNetworks(engine).ensure(a_network("10.0.1.2"), "sw-n1"))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "reported",
    [
        {"IPAM": {"Config": [POOL | {"IPRange": ""}]}},
        {"IPAM": {"Config": [POOL | {"IPRange": None, "AuxiliaryAddresses": {}}]}},
        {"IPAM": {"Config": [{"Subnet": "fd00:1::/64", "Gateway": "fd00:1::1"}, POOL]}},
        {"Options": OPTIONS | {"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}},
    ],
    ids=["Docker 29.0", "empty fields", "IPv6 by default", "default-network-opts"],
)
def test_defaults_added_by_the_engine_are_ignored(reported: dict[str, Any]) -> None:
    assert ensure_with(reported)


@pytest.mark.parametrize(
    "reported",
    [
        {"IPAM": {"Config": [POOL | {"IPRange": "10.0.1.8/29"}]}},
        {"IPAM": {"Config": None}},
        {"Options": OPTIONS | {OPTION_MTU: "1500"}},
        {"Options": None},
        {"Internal": True},
    ],
)
def test_network_without_the_requested_settings_is_not_used(reported: dict[str, Any]) -> None:
    with pytest.raises(NetworkRejected):
        ensure_with(reported)
