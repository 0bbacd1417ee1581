"""Rewrites the engine's responses about containers to match the cluster's view.

The engine knows a cluster network as a bridge with a different id, and lists the files that `swarmd` mounts into
containers. Programs compare a container's network ids with those of `docker network inspect`, and copy its settings to
a new one.

Pure: the engine's JSON in, Docker's JSON out.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from orchestrator.model.docker import LABEL_NETWORK_ID, LABEL_NETWORK_NAME
from orchestrator.model.resolver_settings import passing_on


class CarriedNetwork(Struct, frozen=True):
    """A cluster network, and the engine's name for the bridge by which this node carries it."""

    id: str
    name: str
    bridge_name: str
    gateway: str = ""
    """Where this node's name server listens on the network."""


Carried = Mapping[str, CarriedNetwork]
"""By the engine's id."""


def carried_networks(listed: Iterable[Mapping[str, Any]]) -> dict[str, CarriedNetwork]:
    """The cluster networks among the engine's."""
    return {
        item["Id"]: CarriedNetwork(item["Labels"][LABEL_NETWORK_ID], _name_of(item), item["Name"], _gateway_of(item))
        for item in listed
        if LABEL_NETWORK_ID in (item.get("Labels") or {})
    }


def _name_of(item: Mapping[str, Any]) -> str:
    return str(item["Labels"].get(LABEL_NETWORK_NAME) or item["Name"])


def _gateway_of(item: Mapping[str, Any]) -> str:
    configs = (item.get("IPAM") or {}).get("Config") or [{}]
    return str(configs[0].get("Gateway", ""))


def network_ids(container: Mapping[str, Any]) -> list[str]:
    """The engine's ids of the networks that a container is on."""
    return [str(endpoint.get("NetworkID", "")) for endpoint in _endpoints(container).values() if endpoint]


def shown_container(container: Mapping[str, Any], carried: Carried, own_files: Sequence[str]) -> dict[str, Any]:
    """A container, inspected or listed, with the cluster's networks.

    It shows neither mounts of what is in `own_files` nor our name servers.
    """
    shown = dict(container)
    if endpoints := _endpoints(container):
        networks = dict(_shown_endpoint(*item, endpoints, carried) for item in endpoints.items())
        shown["NetworkSettings"] = {**container["NetworkSettings"], "Networks": networks}
    if container.get("Mounts"):
        shown["Mounts"] = _users(container["Mounts"], own_files)
    host = dict(container.get("HostConfig") or {})
    if host.get("Mounts"):
        host["Mounts"] = _users(host["Mounts"], own_files)
    own_servers = {network.gateway for network in carried.values()}
    if not own_servers.isdisjoint(host.get("Dns") or ()):
        host["Dns"] = [server for server in host["Dns"] if server not in own_servers]
        if host.get("DnsOptions") == passing_on(()):
            host["DnsOptions"] = []
    if host.get("NetworkMode"):
        names = {network.bridge_name: network.name for network in carried.values()}
        host["NetworkMode"] = names.get(host["NetworkMode"], host["NetworkMode"])
    return {**shown, "HostConfig": host} if host else shown


def _shown_endpoint(
    name: str, endpoint: Mapping[str, Any] | None, all_of_them: Mapping[str, Any], carried: Carried
) -> tuple[str, Any]:
    network = carried.get((endpoint or {}).get("NetworkID", ""))
    if endpoint is None or network is None:
        return name, endpoint
    is_free = network.name not in all_of_them
    return network.name if is_free else name, {**endpoint, "NetworkID": network.id}


def _endpoints(container: Mapping[str, Any]) -> Mapping[str, Any]:
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


def _users(mounts: Iterable[Mapping[str, Any]], own_files: Sequence[str]) -> list[Mapping[str, Any]]:
    ours = tuple(f"{directory}/" for directory in own_files)
    return [mount for mount in mounts if not str(mount.get("Source", "")).startswith(ours)]


def engine_filters(filters: str, carried: Carried) -> str:
    """The filters of a request, which also name the engine's ids of the cluster networks that they name.

    As in the engine, the beginning of an id is enough. Malformed filters stay as they are: the engine refuses them.
    """
    try:
        read = json.loads(filters)
        asked = list(read["network"])
    except (ValueError, TypeError, KeyError, RecursionError):
        return filters
    added = [
        engine_id
        for engine_id, network in carried.items()
        for text in asked
        if isinstance(text, str) and (text == network.name or (text and network.id.startswith(text)))
    ]
    return json.dumps({**read, "network": dict.fromkeys([*asked, *added], True)})


def shown_event(event: Mapping[str, Any], carried: Carried) -> dict[str, Any]:
    """An event of the engine's, which names the cluster's network instead of the bridge."""
    actor = event.get("Actor") or {}
    network = carried.get(actor.get("ID", "")) if event.get("Type") == "network" else None
    if network is None:
        return dict(event)
    attributes = {**(actor.get("Attributes") or {}), "name": network.name, "type": "overlay"}
    return {**event, "Actor": {**actor, "ID": network.id, "Attributes": attributes}}
