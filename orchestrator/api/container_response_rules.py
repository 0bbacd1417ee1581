"""Rewrites the engine's responses about containers to match the cluster's view.

The engine knows a cluster network as a bridge with a different id, and lists the files that `swarmd` mounts into
containers. Clients compare a container's network ids with those of `docker network inspect`, and copy its settings to a
new container.

Pure: the engine's JSON in, Docker's JSON out.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from orchestrator.model.docker import LABEL_NETWORK_ID, LABEL_NETWORK_NAME
from orchestrator.model.resolver_settings import forwarding_options


class BridgedNetwork(Struct, frozen=True):
    """A cluster network, with the engine's name for the local bridge that implements it."""

    id: str
    name: str
    bridge_name: str
    gateway: str = ""
    """The address of this node's DNS server on the network."""


BridgedNetworks = Mapping[str, BridgedNetwork]
"""Keyed by the engine's network id."""


def bridged_networks(listed: Iterable[Mapping[str, Any]]) -> dict[str, BridgedNetwork]:
    """The engine's networks that implement cluster networks, by engine id."""
    return {
        item["Id"]: BridgedNetwork(item["Labels"][LABEL_NETWORK_ID], _name_of(item), item["Name"], _gateway_of(item))
        for item in listed
        if LABEL_NETWORK_ID in (item.get("Labels") or {})
    }


def _name_of(item: Mapping[str, Any]) -> str:
    return str(item["Labels"].get(LABEL_NETWORK_NAME) or item["Name"])


def _gateway_of(item: Mapping[str, Any]) -> str:
    configs = (item.get("IPAM") or {}).get("Config") or [{}]
    return str(configs[0].get("Gateway", ""))


def network_ids(container: Mapping[str, Any]) -> list[str]:
    """The engine's ids of the container's networks."""
    return [str(endpoint.get("NetworkID", "")) for endpoint in _endpoints(container).values() if endpoint]


def rewrite_container(
    container: Mapping[str, Any], bridged: BridgedNetworks, managed_mount_dirs: Sequence[str]
) -> dict[str, Any]:
    """Rewrite a container from an inspect or list response to show the cluster's networks.

    Mounts from `managed_mount_dirs` and the cluster's DNS servers are hidden.
    """
    rewritten = dict(container)
    if endpoints := _endpoints(container):
        networks = dict(_rewrite_endpoint(*item, endpoints, bridged) for item in endpoints.items())
        rewritten["NetworkSettings"] = {**container["NetworkSettings"], "Networks": networks}
    if container.get("Mounts"):
        rewritten["Mounts"] = _user_mounts(container["Mounts"], managed_mount_dirs)
    host = dict(container.get("HostConfig") or {})
    if host.get("Mounts"):
        host["Mounts"] = _user_mounts(host["Mounts"], managed_mount_dirs)
    cluster_dns_servers = {network.gateway for network in bridged.values()}
    if not cluster_dns_servers.isdisjoint(host.get("Dns") or ()):
        host["Dns"] = [server for server in host["Dns"] if server not in cluster_dns_servers]
        if host.get("DnsOptions") == forwarding_options(()):
            host["DnsOptions"] = []
    if host.get("NetworkMode"):
        names = {network.bridge_name: network.name for network in bridged.values()}
        host["NetworkMode"] = names.get(host["NetworkMode"], host["NetworkMode"])
    return {**rewritten, "HostConfig": host} if host else rewritten


def _rewrite_endpoint(
    name: str, endpoint: Mapping[str, Any] | None, endpoints: Mapping[str, Any], bridged: BridgedNetworks
) -> tuple[str, Any]:
    network = bridged.get((endpoint or {}).get("NetworkID", ""))
    if endpoint is None or network is None:
        return name, endpoint
    is_free = network.name not in endpoints
    return network.name if is_free else name, {**endpoint, "NetworkID": network.id}


def _endpoints(container: Mapping[str, Any]) -> Mapping[str, Any]:
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


def _user_mounts(mounts: Iterable[Mapping[str, Any]], managed_mount_dirs: Sequence[str]) -> list[Mapping[str, Any]]:
    ours = tuple(f"{directory}/" for directory in managed_mount_dirs)
    return [mount for mount in mounts if not str(mount.get("Source", "")).startswith(ours)]


def engine_filters(filters: str, bridged: BridgedNetworks) -> str:
    """Extend a request's `network` filter with the engine ids of the cluster networks that it matches.

    As in the engine, an id prefix is enough. Malformed filters are left unchanged for the engine to reject.
    """
    try:
        parsed = json.loads(filters)
        requested = list(parsed["network"])
    except (ValueError, TypeError, KeyError, RecursionError):
        return filters
    added = [
        engine_id
        for engine_id, network in bridged.items()
        for text in requested
        if isinstance(text, str) and (text == network.name or (text and network.id.startswith(text)))
    ]
    return json.dumps({**parsed, "network": dict.fromkeys([*requested, *added], True)})


def rewrite_event(event: Mapping[str, Any], bridged: BridgedNetworks) -> dict[str, Any]:
    """Rewrite an engine event to reference the cluster network instead of its bridge."""
    actor = event.get("Actor") or {}
    network = bridged.get(actor.get("ID", "")) if event.get("Type") == "network" else None
    if network is None:
        return dict(event)
    attributes = {**(actor.get("Attributes") or {}), "name": network.name, "type": "overlay"}
    return {**event, "Actor": {**actor, "ID": network.id, "Attributes": attributes}}
