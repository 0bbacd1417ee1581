"""Decides which published ports this node may claim: those that no other program or container uses.

Pure.
"""

import re
from collections.abc import Iterable, Set
from ipaddress import IPv4Address

from msgspec import Struct

from orchestrator.model.network import NetworkConfiguration, parse_subnet
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.http.config_rules import PORT as HTTP_PORT

Port = tuple[str, int]
"""(protocol, number)."""

_FIRST_EPHEMERAL = 32768
"""Start of the ephemeral port range. UDP client sockets in this range look like servers."""
_BALANCED = re.compile(r"(tcp|udp) dport (\d+)")


class Listener(Struct, frozen=True, order=True):
    """A socket that accepts connections or datagrams."""

    protocol: str
    port: int
    address: str
    """The bound address; "0.0.0.0" for all addresses."""


def published(configuration: NetworkConfiguration) -> dict[Port, str]:
    """Map the ports that the mesh must claim to the names of their services."""
    return {_key(port): service.service_name for service in configuration.services for port in service.ports}


def balanced_in(rules: str) -> frozenset[Port]:
    """The ports that are balanced in this output of `nft list`."""
    return frozenset((protocol, int(number)) for protocol, number in _BALANCED.findall(rules))


def ports_in_use(configuration: NetworkConfiguration, listeners: Iterable[Listener]) -> frozenset[Port]:
    """The ports with an externally reachable listener. Listeners on cluster bridges are the node's DNS server."""
    subnets = [parse_subnet(network.subnet) for network in configuration.networks]
    return frozenset(
        (each.protocol, each.port)
        for each in listeners
        if not (address := IPv4Address(each.address)).is_loopback
        and not any(address in subnet for subnet in subnets)
        and (each.protocol == "tcp" or each.port < _FIRST_EPHEMERAL)
        and each.port != HTTP_PORT
    )


def without_ports(configuration: NetworkConfiguration, ports: Set[Port]) -> NetworkConfiguration:
    if not ports:
        return configuration
    services = tuple(
        replace(
            service,
            ports=tuple(port for port in service.ports if _key(port) not in ports),
            http_ports=tuple(port for port in service.http_ports if ("tcp", port.published_port) not in ports),
        )
        for service in configuration.services
    )
    return replace(configuration, services=services)


def _key(port: PortConfig) -> Port:
    return port.protocol, port.published_port
