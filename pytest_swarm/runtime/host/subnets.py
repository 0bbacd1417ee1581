"""Chooses a cluster subnet that overlaps with nothing on the engine's machine or inside the nodes. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

# Reserved for benchmarks (RFC 2544), so it shadows no real network. It also avoids the ranges that Docker (172.16/12,
# 192.168/16) and swarm mode (10/8) allocate inside the nodes.
_POOL = ipaddress.IPv4Network("198.18.0.0/15")
_PREFIX = 24
SUBNETS = 2 ** (_PREFIX - _POOL.prefixlen)


def free_subnets(taken: Iterable[ipaddress.IPv4Network], first: int) -> Iterator[ipaddress.IPv4Network]:
    """Yield the pool's free subnets, starting at index `first` (modulo the pool's size) and wrapping around."""
    occupied = list(taken)
    candidates = list(_POOL.subnets(new_prefix=_PREFIX))
    start = first % len(candidates)
    for candidate in candidates[start:] + candidates[:start]:
        if not any(candidate.overlaps(network) for network in occupied):
            yield candidate


def ipv4_pool(network: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the IPv4 pool of an inspected network. An engine may add an IPv6 pool to every network."""
    pools: list[Mapping[str, str]] = network["IPAM"]["Config"]
    return next(pool for pool in pools if ":" not in pool.get("Subnet", ""))


def node_address(subnet: ipaddress.IPv4Network, number: int) -> str:
    """Return the static address of a node (numbered from 1), which survives restarts. Raises ValueError."""
    address = subnet[number + 1]
    if address in dynamic_range(subnet):
        raise ValueError(f"{subnet} has no room for a node {number}")
    return str(address)


def gateway_of(subnet: ipaddress.IPv4Network) -> str:
    """Return the host's address on the subnet."""
    return str(subnet[1])


def dynamic_range(subnet: ipaddress.IPv4Network) -> ipaddress.IPv4Network:
    """Return the half that the engine allocates from. It would otherwise reassign the address of a stopped node."""
    return list(subnet.subnets(prefixlen_diff=1))[1]


def parse_routes(table: str) -> list[ipaddress.IPv4Network]:
    """Return the destinations in `/proc/net/route`, without the default route and the parts into which a VPN splits it.

    A route that is wider than the whole pool does not mean that the pool is in use.
    """
    networks = []
    for line in table.splitlines()[1:]:
        fields = line.split()
        destination, mask = (int.from_bytes(bytes.fromhex(fields[column]), "little") for column in (1, 7))
        if mask.bit_count() >= _POOL.prefixlen:
            networks.append(ipaddress.IPv4Network((destination, mask.bit_count()), strict=False))
    return networks
