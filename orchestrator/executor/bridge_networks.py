"""The inner engine's bridge networks: one per cluster network, with the same subnet on every node.

The engine owns the bridge device and the tasks' interfaces on it. The data
plane connects the bridges of different nodes.
"""

import json
import logging
import re
from collections.abc import Mapping
from typing import Any

from orchestrator.executor.container_rules import bridge_network_name
from orchestrator.executor.engine_client import EngineClient, EngineError, unless_gone
from orchestrator.interfaces import BridgeNetworks, NetworkRefused
from orchestrator.model import docker
from orchestrator.model.network import AttachedNetwork

_REFUSALS = (400, 403, 409)
"""HTTP statuses of refusals that a retry does not change, such as for an overlapping subnet."""

logger = logging.getLogger(__name__)


def network_body(network: AttachedNetwork, bridge_name: str) -> dict[str, Any]:
    """The JSON body of `POST /networks/create`."""
    config = {"Subnet": network.subnet, "Gateway": network.gateway}
    if network.attachment_range:
        # The addresses that the engine gives out by itself. Those of tasks come from the whole subnet.
        config["IPRange"] = network.attachment_range
    return {
        # The name is the same as in Docker: `docker ps --filter network=` and other tools use it.
        "Name": network.name,
        "CheckDuplicate": True,
        "Driver": "bridge",
        "Internal": network.internal,
        "IPAM": {"Driver": "default", "Config": [config]},
        "Options": {docker.OPTION_BRIDGE_NAME: bridge_name, docker.OPTION_MTU: str(_mtu(network))},
        "Labels": {docker.LABEL_NETWORK_ID: network.network_id, docker.LABEL_NETWORK_NAME: network.name},
    }


def _mtu(network: AttachedNetwork) -> int:
    """What the user asked for, but no more than the tunnels carry."""
    return min(
        int(dict(network.options).get(docker.OPTION_MTU, "0")) or docker.OVERLAY_MTU_BYTES, docker.OVERLAY_MTU_BYTES
    )


class DockerBridgeNetworks(BridgeNetworks):
    """The networks over Docker's API; every method raises `EngineError`, an `OSError`."""

    def __init__(self, client: EngineClient) -> None:
        self._client = client
        self._names: dict[str, str] = {}
        """Network id -> the engine's name, for networks that this process has ensured."""

    def name_of(self, network_id: str) -> str:
        """The engine's name of a network that was ensured."""
        return self._names.get(network_id, bridge_network_name(network_id))

    async def ensure(self, network: AttachedNetwork, bridge_name: str) -> bool:
        """It stays as it is if only its name differs and a container is attached."""
        body = network_body(network, bridge_name)
        existing = await self._existing(network.network_id)
        if existing is not None and _is_same(existing, body):
            has_name = existing["Name"] == body["Name"]
            if has_name or existing["Containers"] or await self._is_taken(body["Name"]):
                self._names[network.network_id] = existing["Name"]
                return bool(has_name or not network.attachment_range)
        if existing is not None:
            logger.warning(
                "network configuration differs: recreating the network", extra={"network_id": network.network_id}
            )
            await self._make_room(network)
        return await self._create(network, body)

    async def _make_room(self, network: AttachedNetwork) -> None:
        """Remove the network's old version.

        While a container is attached to it, this raises `NetworkRefused`. The node then goes on with its other
        networks, so that the container can end.
        """
        try:
            await self.remove(network.network_id)
        except EngineError as error:
            if error.status in _REFUSALS:
                raise NetworkRefused(f"network {network.name}: {error}") from error
            raise

    async def remove(self, network_id: str) -> None:
        existing = await self._existing(network_id)
        if existing is not None:
            with unless_gone():
                await self._client.call("DELETE", f"networks/{existing['Id']}")
        self._names.pop(network_id, None)

    async def names(self) -> Mapping[str, str]:
        return dict(sorted((item["Labels"][docker.LABEL_NETWORK_ID], item["Name"]) for item in await self._listed()))

    async def _create(self, network: AttachedNetwork, body: dict[str, Any]) -> bool:
        name = body["Name"]
        if await self._is_taken(name):
            logger.warning(
                "network name is already in use on this node: containers show the network id instead",
                extra={"network": name},
            )
            body = body | {"Name": bridge_network_name(network.network_id)}
        try:
            await self._client.call("POST", "networks/create", body=body)
        except EngineError as error:
            if error.status in _REFUSALS:
                raise NetworkRefused(f"network {network.name}: {error}") from error
            raise
        self._names[network.network_id] = body["Name"]
        return bool(body["Name"] == name or not network.attachment_range)

    async def _is_taken(self, name: str) -> bool:
        filters = json.dumps({"name": [f"^{re.escape(name)}$"]})
        return bool(await self._client.call("GET", "networks", {"filters": filters}))

    async def _existing(self, network_id: str) -> Mapping[str, Any] | None:
        """The engine's record of the network, with the containers attached to it."""
        for item in await self._listed(f"={network_id}"):
            with unless_gone():
                found: Mapping[str, Any] = await self._client.call("GET", f"networks/{item['Id']}")
                return found
        return None

    async def _listed(self, value: str = "") -> list[Mapping[str, Any]]:
        filters = json.dumps({"label": [docker.LABEL_NETWORK_ID + value]})
        listed: list[Mapping[str, Any]] = await self._client.call("GET", "networks", {"filters": filters})
        return listed


def _is_same(existing: Mapping[str, Any], body: Mapping[str, Any]) -> bool:
    """Whether the network has what the body requests. The engine adds keys and subnets of its own and its defaults."""
    # To request no range is to request the whole subnet.
    pool = {"IPRange": ""} | body["IPAM"]["Config"][0]
    return (
        any(_includes(found, pool) for found in existing["IPAM"]["Config"] or ())
        and _includes(existing["Options"] or {}, body["Options"])
        and existing["Internal"] == body["Internal"]
    )


def _includes(found: Mapping[str, Any], requested: Mapping[str, str]) -> bool:
    return all((found.get(key) or "") == value for key, value in requested.items())
