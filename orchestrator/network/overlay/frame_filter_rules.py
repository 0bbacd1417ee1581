"""The nftables table that drops frames before a bridge sees them. Pure.

* ARP from a tunnel about an address that the bridges of all nodes have: each node must respond only to its own tasks.
* New connections to a stopping task (`released_addresses_rules`).

It is in the `netdev` family, because WSL's kernel lacks `bridge`. Before Linux 5.16, that family has only an ingress
hook, so a node avoids sending such ARP claims instead of filtering them (`bridge_addresses`, `sysctls`).
"""

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address

from msgspec import Struct

from orchestrator.model.network import parse_subnet

_PORTS_PER_CHAIN = 250
"""The kernel allows 255 devices."""


class BridgePorts(Struct, frozen=True):
    """The observed ports of a network's bridge."""

    bridge: str
    subnet: str
    tunnel: str
    tunnel_index: int
    """It is part of the chains' names, because a recreated tunnel needs new chains."""
    containers: tuple[str, ...]


def frame_filter_script(
    bridges: Sequence[BridgePorts], shared: Sequence[tuple[str, str]], stopping: Sequence[str]
) -> str:
    """The `nft -f` script, or "" if nothing is dropped. `shared` are the (bridge, address) pairs of all nodes."""
    chains: list[str] = []
    for ports in bridges:
        chains += _drop_arp(ports, [address for bridge, address in shared if bridge == ports.bridge])
        subnet = parse_subnet(ports.subnet)
        chains += _drop_syns(ports, [address for address in stopping if IPv4Address(address) in subnet])
    if not chains:
        return ""
    # Before Linux 6.4, a chain's devices cannot change, so the whole table is replaced.
    return "\n".join(["add table netdev swarm", "delete table netdev swarm", "table netdev swarm {", *chains, "}\n"])


def _drop_arp(ports: BridgePorts, addresses: Sequence[str]) -> Iterator[str]:
    rules = [f"arp {role} ip {address} drop" for address in addresses for role in ("daddr", "saddr")]
    if rules:
        yield _chain(f"arp_{ports.tunnel_index}", [ports.tunnel], ["meta protocol != arp accept", *rules])


def _drop_syns(ports: BridgePorts, addresses: Sequence[str]) -> Iterator[str]:
    rules = [f"ip daddr {address} tcp flags & (fin | syn | rst | ack) == syn drop" for address in addresses]
    if not rules:
        return
    for first in range(0, len(ports.containers), _PORTS_PER_CHAIN):
        # Each chain has the tunnel: older kernels delete a chain with its last device, which would look like drift.
        devices = [ports.tunnel, *ports.containers[first : first + _PORTS_PER_CHAIN]]
        yield _chain(f"stopping_{ports.tunnel_index}_{first}", devices, rules)


def _chain(name: str, devices: Sequence[str], rules: Sequence[str]) -> str:
    hook = f"type filter hook ingress devices = {{ {', '.join(devices)} }} priority 0; policy accept;"
    return "\n".join([f"chain {name} {{", hook, *rules, "}"])
