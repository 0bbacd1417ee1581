"""Configures DNS for standalone containers (`docker run`) on the cluster's networks.

The engine's embedded resolver knows only this node's containers, queries no upstream server on internal networks, and
with some options does not forward single-label names (moby's `libnetwork/resolver.go`). So the container, like a task,
gets a mounted resolv.conf that lists the cluster's DNS server first. The embedded resolver also queries that server.

Pure: request body in, request body out.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from orchestrator.model.docker import PREDEFINED_NETWORKS, RESOLV_CONF
from orchestrator.model.network import AttachedNetwork, is_ipv4, parse_subnet
from orchestrator.model.resolver_settings import ResolverSettings, forwarding_options


def requested_networks(body: Mapping[str, Any]) -> tuple[str, ...]:
    """Sorted names or ids of the networks in a container-create request, excluding the predefined networks."""
    requested = {str(_object(body, "HostConfig").get("NetworkMode", "")), *map(str, _endpoints(body))}
    return tuple(
        sorted(
            text for text in requested if text and text not in PREDEFINED_NETWORKS and not text.startswith("container:")
        )
    )


def with_network_names(body: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    """The request with its networks renamed by `names`."""
    changed = dict(body)
    mode = _object(body, "HostConfig").get("NetworkMode", "")
    if mode in names:
        changed["HostConfig"] = {**_object(body, "HostConfig"), "NetworkMode": names[mode]}
    if _endpoints(body):
        endpoints = {names.get(text, text): settings for text, settings in _endpoints(body).items()}
        changed["NetworkingConfig"] = {**_object(body, "NetworkingConfig"), "EndpointsConfig": endpoints}
    return changed


def networks_joined(body: Mapping[str, Any], attached: Sequence[AttachedNetwork]) -> tuple[AttachedNetwork, ...]:
    """The cluster's attachable networks that a container-create request joins, by name or id."""
    requested = set(requested_networks(body))
    return tuple(n for n in attached if n.attachable and n.gateway and not requested.isdisjoint((n.name, n.network_id)))


def address_errors(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> list[str]:
    """The `address_error` errors for all static addresses in a container-create request."""
    ranges = {name: network.standalone_ip_range for network in networks for name in (network.name, network.network_id)}
    chosen = ((name, _object(_object(_endpoints(body), name), "IPAMConfig")) for name in _endpoints(body))
    found = (address_error(str(ipam.get("IPv4Address") or ""), ranges.get(name, "")) for name, ipam in chosen)
    return [problem for problem in found if problem]


def address_error(requested: str, address_range: str) -> str:
    """The error for an address outside the node's range on the network, which may be allocated to a task.

    Returns "" if the address is in range, if there is no address or range, or if the address is malformed, which the
    engine rejects.
    """
    if (
        not address_range
        or not is_ipv4(requested)
        or parse_subnet(f"{requested}/32").subnet_of(parse_subnet(address_range))
    ):
        return ""
    return f"address {requested} is outside this node's range on the network: choose from {address_range}"


def mounts_resolv_conf(body: Mapping[str, Any]) -> bool:
    """Whether the user mounts a resolv.conf, which then takes precedence."""
    host = _object(body, "HostConfig")
    binds = [str(bind).split(":") for bind in _list(host, "Binds")]
    targets = [parts[1] for parts in binds if len(parts) > 1]
    targets += [str(mount.get("Target")) for mount in _list(host, "Mounts") if isinstance(mount, dict)]
    return RESOLV_CONF in targets


def resolver_settings(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> ResolverSettings:
    """The container's resolver settings: the cluster's DNS servers, the user's as a fallback, and the user's
    options."""
    host = _object(body, "HostConfig")
    servers = [*(network.gateway for network in networks), *map(str, _list(host, "Dns"))]
    search, options = map(str, _list(host, "DnsSearch")), map(str, _list(host, "DnsOptions"))
    return ResolverSettings(tuple(servers), tuple(search), tuple(options))


def with_dns_servers(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> dict[str, Any]:
    """Set the cluster's DNS servers as upstreams of the embedded resolver, for programs that query it directly."""
    host = _object(body, "HostConfig")
    if not all(isinstance(host.get(key), list | None) for key in ("Dns", "DnsOptions")):
        return dict(body)
    settings = resolver_settings(body, networks)
    added = {"Dns": list(settings.nameservers), "DnsOptions": forwarding_options(settings.options)}
    return {**body, "HostConfig": {**host, **added}}


def ineffective_setting_warnings(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> list[str]:
    """A warning for each setting in the request that has no effect on these cluster networks."""
    found = [
        f"network-scoped aliases are not supported on network {text}: standalone containers have no DNS names there"
        for text, settings in _endpoints(body).items()
        if isinstance(settings, dict)
        and settings.get("Aliases")
        and any(text in (network.name, network.network_id) for network in networks)
    ]
    if mounts_resolv_conf(body):
        return found
    joined = [network.name for network in networks]
    if servers := _list(_object(body, "HostConfig"), "Dns"):
        found.append(
            f"DNS servers {', '.join(map(str, servers))} are queried only if the DNS server of network {joined[0]}, "
            "which forwards to the node's resolvers, does not respond"
        )
    known = {text for network in networks for text in (network.name, network.network_id)}
    found += [
        f"container names on network {text} do not resolve in a container that is also on network {joined[0]}"
        for text in requested_networks(body)
        if text not in known
    ]
    return found


def with_resolv_conf(body: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Mount the node's file at `path` as the container's resolv.conf.

    The mount is read-only, because other containers share the file.
    """
    host = dict(_object(body, "HostConfig"))
    mount = {"Type": "bind", "Source": path, "Target": RESOLV_CONF, "ReadOnly": True}
    if isinstance(host.get("Mounts"), list | None):
        host["Mounts"] = [*_list(host, "Mounts"), mount]
    return {**body, "HostConfig": host}


# Values of the wrong type are ignored here. They are passed to the engine, which rejects them.


def _list(body: Mapping[str, Any], key: str) -> list[Any]:
    value = body.get(key)
    return list(value) if isinstance(value, list) else []


def _endpoints(body: Mapping[str, Any]) -> Mapping[str, Any]:
    return _object(_object(body, "NetworkingConfig"), "EndpointsConfig")


def _object(body: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    value = body.get(key)
    return value if isinstance(value, dict) else {}
