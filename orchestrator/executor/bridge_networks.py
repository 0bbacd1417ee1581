"""The Docker Engine's bridge networks: one per cluster network, with the same subnet on every node.

The engine owns the bridge device and the tasks' interfaces on it. The data
plane connects the bridges of different nodes.
"""

import json
import logging
import re
from collections.abc import Mapping
from typing import Any

from orchestrator.executor.container_rules import bridge_network_name
from orchestrator.executor.engine_client import EngineClient, EngineError, ignore_not_found
from orchestrator.interfaces import BridgeNetworks, NetworkRejected
from orchestrator.model import docker
from orchestrator.model.network import AttachedNetwork

_PERMANENT_ERRORS = (400, 403, 409)
"""HTTP statuses of permanent errors, such as an overlapping subnet."""

logger = logging.getLogger(__name__)


def network_body(network: AttachedNetwork, bridge_name: str) -> dict[str, Any]:
    """The JSON body of `POST /networks/create`."""
    config = {"Subnet": network.subnet, "Gateway": network.gateway}
    if network.standalone_ip_range:
        # The range from which the engine allocates addresses. Task addresses come from the whole subnet.
        config["IPRange"] = network.standalone_ip_range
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
    """The configured MTU, capped at that of the VXLAN tunnels."""
    return min(
        int(dict(network.options).get(docker.OPTION_MTU, "0")) or docker.OVERLAY_MTU_BYTES, docker.OVERLAY_MTU_BYTES
    )


class DockerBridgeNetworks(BridgeNetworks):
    """Manages the networks through the Docker Engine API. Every method raises `EngineError`, an `OSError`."""

    def __init__(self, client: EngineClient) -> None:
        self._client = client
        self._names: dict[str, str] = {}
        """Network id -> the engine's name, for networks that this process has ensured."""

    def name_of(self, network_id: str) -> str:
        """The engine's name of a network that was ensured."""
        return self._names.get(network_id, bridge_network_name(network_id))

    async def ensure(self, network: AttachedNetwork, bridge_name: str) -> bool:
        """Create or update the network. If only its name differs and a container is attached, it is not changed."""
        body = network_body(network, bridge_name)
        existing = await self._inspect(network.network_id)
        if existing is not None and _matches(existing, body):
            has_name = existing["Name"] == body["Name"]
            if has_name or existing["Containers"] or await self._is_name_in_use(body["Name"]):
                self._names[network.network_id] = existing["Name"]
                return bool(has_name or not network.standalone_ip_range)
        if existing is not None:
            logger.warning(
                "network configuration differs: recreating the network", extra={"network_id": network.network_id}
            )
            await self._remove_outdated(network)
        return await self._create(network, body)

    async def _remove_outdated(self, network: AttachedNetwork) -> None:
        """Remove the network's outdated version.

        Raises `NetworkRejected` while a container is attached to it. The node then continues with its other networks,
        so that the container can be stopped.
        """
        try:
            await self.remove(network.network_id)
        except EngineError as error:
            if error.status in _PERMANENT_ERRORS:
                raise NetworkRejected(f"network {network.name}: {error}") from error
            raise

    async def remove(self, network_id: str) -> None:
        existing = await self._inspect(network_id)
        if existing is not None:
            with ignore_not_found():
                await self._client.call("DELETE", f"networks/{existing['Id']}")
        self._names.pop(network_id, None)

    async def names(self) -> Mapping[str, str]:
        return dict(sorted((item["Labels"][docker.LABEL_NETWORK_ID], item["Name"]) for item in await self._list()))

    async def _create(self, network: AttachedNetwork, body: dict[str, Any]) -> bool:
        name = body["Name"]
        if await self._is_name_in_use(name):
            logger.warning(
                "network name is already in use on this node: containers show the network id instead",
                extra={"network": name},
            )
            body = body | {"Name": bridge_network_name(network.network_id)}
        try:
            await self._client.call("POST", "networks/create", body=body)
        except EngineError as error:
            if error.status in _PERMANENT_ERRORS:
                raise NetworkRejected(f"network {network.name}: {error}") from error
            raise
        self._names[network.network_id] = body["Name"]
        return bool(body["Name"] == name or not network.standalone_ip_range)

    async def _is_name_in_use(self, name: str) -> bool:
        filters = json.dumps({"name": [f"^{re.escape(name)}$"]})
        return bool(await self._client.call("GET", "networks", {"filters": filters}))

    async def _inspect(self, network_id: str) -> Mapping[str, Any] | None:
        """The engine's record of the network, with the containers attached to it."""
        for item in await self._list(f"={network_id}"):
            with ignore_not_found():
                found: Mapping[str, Any] = await self._client.call("GET", f"networks/{item['Id']}")
                return found
        return None

    async def _list(self, value: str = "") -> list[Mapping[str, Any]]:
        filters = json.dumps({"label": [docker.LABEL_NETWORK_ID + value]})
        listed: list[Mapping[str, Any]] = await self._client.call("GET", "networks", {"filters": filters})
        return listed


def _matches(existing: Mapping[str, Any], body: Mapping[str, Any]) -> bool:
    """Whether the network matches the request body. The engine adds its own keys, subnets and defaults."""
    # Omitting the range requests the whole subnet.
    pool = {"IPRange": ""} | body["IPAM"]["Config"][0]
    return (
        any(_includes(found, pool) for found in existing["IPAM"]["Config"] or ())
        and _includes(existing["Options"] or {}, body["Options"])
        and existing["Internal"] == body["Internal"]
    )


def _includes(found: Mapping[str, Any], requested: Mapping[str, str]) -> bool:
    return all((found.get(key) or "") == value for key, value in requested.items())
