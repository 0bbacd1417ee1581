"""Configures DNS for standalone containers (`docker run`) on the cluster's networks.

The engine's own resolver knows only this node's containers, queries no other server on internal networks, and with some
options does not forward names without a dot (moby's `libnetwork/resolver.go`). So the container gets a mounted
resolv.conf, as a task does, in which the cluster's DNS server comes first. The engine's resolver queries it, too.

Pure: request body in, request body out.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from orchestrator.model.docker import PREDEFINED_NETWORKS, RESOLVER_FILE
from orchestrator.model.network import AttachedNetwork, is_ipv4, subnet_of
from orchestrator.model.resolver_settings import ResolverSettings, passing_on


def networks_asked(body: Mapping[str, Any]) -> tuple[str, ...]:
    """Sorted names or ids of the networks in a container-create request, without those that every engine has."""
    asked = {str(_object(body, "HostConfig").get("NetworkMode", "")), *map(str, _endpoints(body))}
    return tuple(
        sorted(text for text in asked if text and text not in PREDEFINED_NETWORKS and not text.startswith("container:"))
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


def networks_joined(body: Mapping[str, Any], carried: Sequence[AttachedNetwork]) -> tuple[AttachedNetwork, ...]:
    """The cluster's attachable networks that a container-create request joins, by name or id."""
    asked = set(networks_asked(body))
    return tuple(n for n in carried if n.attachable and n.gateway and not asked.isdisjoint((n.name, n.network_id)))


def wrong_addresses(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> list[str]:
    """The errors of `wrong_address` for all addresses that a container-create request chooses."""
    shares = {name: network.attachment_range for network in networks for name in (network.name, network.network_id)}
    chosen = ((name, _object(_object(_endpoints(body), name), "IPAMConfig")) for name in _endpoints(body))
    found = (wrong_address(str(ipam.get("IPv4Address") or ""), shares.get(name, "")) for name, ipam in chosen)
    return [problem for problem in found if problem]


def wrong_address(asked: str, share: str) -> str:
    """Why the container cannot have the address: outside the node's share of the network, it may be a task's.

    Empty if it can, and also without an address or a share, or for a malformed address, which the engine refuses.
    """
    if not share or not is_ipv4(asked) or subnet_of(f"{asked}/32").subnet_of(subnet_of(share)):
        return ""
    return f"address {asked} is outside this node's range on the network: choose from {share}"


def has_own_resolver(body: Mapping[str, Any]) -> bool:
    """Whether the user mounts a resolv.conf. Then that one counts."""
    host = _object(body, "HostConfig")
    binds = [str(bind).split(":") for bind in _list(host, "Binds")]
    targets = [parts[1] for parts in binds if len(parts) > 1]
    targets += [str(mount.get("Target")) for mount in _list(host, "Mounts") if isinstance(mount, dict)]
    return RESOLVER_FILE in targets


def resolver_settings(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> ResolverSettings:
    """The container's resolver settings: our servers, then the user's as a fallback, and the user's options."""
    host = _object(body, "HostConfig")
    servers = [*(network.gateway for network in networks), *map(str, _list(host, "Dns"))]
    search, options = map(str, _list(host, "DnsSearch")), map(str, _list(host, "DnsOptions"))
    return ResolverSettings(tuple(servers), tuple(search), tuple(options))


def with_name_servers(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> dict[str, Any]:
    """The request with our servers behind the engine's own resolver, for programs that ask that one by its address."""
    host = _object(body, "HostConfig")
    if not all(isinstance(host.get(key), list | None) for key in ("Dns", "DnsOptions")):
        return dict(body)
    settings = resolver_settings(body, networks)
    added = {"Dns": list(settings.nameservers), "DnsOptions": passing_on(settings.options)}
    return {**body, "HostConfig": {**host, **added}}


def lost_settings(body: Mapping[str, Any], networks: Sequence[AttachedNetwork]) -> list[str]:
    """A warning for each setting in the request that has no effect on these cluster networks."""
    found = [
        f"network-scoped aliases are not supported on network {text}: standalone containers have no DNS names there"
        for text, settings in _endpoints(body).items()
        if isinstance(settings, dict)
        and settings.get("Aliases")
        and any(text in (network.name, network.network_id) for network in networks)
    ]
    if has_own_resolver(body):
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
        for text in networks_asked(body)
        if text not in known
    ]
    return found


def with_resolver(body: Mapping[str, Any], path: str) -> dict[str, Any]:
    """The request with that file of the node mounted as the container's resolv.conf.

    Read-only: other containers have the same file.
    """
    host = dict(_object(body, "HostConfig"))
    mount = {"Type": "bind", "Source": path, "Target": RESOLVER_FILE, "ReadOnly": True}
    if isinstance(host.get("Mounts"), list | None):
        host["Mounts"] = [*_list(host, "Mounts"), mount]
    return {**body, "HostConfig": host}


# Values of a wrong type are ignored here. The engine gets them, too, and refuses them.


def _list(body: Mapping[str, Any], key: str) -> list[Any]:
    value = body.get(key)
    return list(value) if isinstance(value, list) else []


def _endpoints(body: Mapping[str, Any]) -> Mapping[str, Any]:
    return _object(_object(body, "NetworkingConfig"), "EndpointsConfig")


def _object(body: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    value = body.get(key)
    return value if isinstance(value, dict) else {}
