"""The nftables rules that keep a container on a cluster's network from connecting to the engine's machine. Pure.

An internal network still reaches the machine at the bridge's address and, before Docker 25, at all its addresses.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.runtime.host.subnets import gateway_of, ipv4_pool, node_address


def host_firewall(network: Mapping[str, Any], allowed_ports: Sequence[int]) -> str:
    """Return the nft script for a container on the inspected network. The machine can still connect to it."""
    subnet = ipaddress.IPv4Network(ipv4_pool(network)["Subnet"])
    host = gateway_of(subnet)
    rules = [
        f"ip daddr {node_address(subnet, 1)}-{subnet[-2]} accept",
        *(f"ip daddr {host} meta l4proto {{ tcp, udp }} th dport {port} accept" for port in allowed_ports),
        # By its flags, because an open connection counts as new once its conntrack entry is deleted.
        "tcp flags & (syn | ack) == syn reject with tcp reset",
        "meta l4proto != tcp ct state new reject",
    ]
    lines = ["table inet host_firewall {", "chain leaving {", *rules, "}"]
    for hook in ("output", "forward"):
        lines += [f"chain {hook} {{", f"type filter hook {hook} priority filter;", 'oifname "eth0" jump leaving', "}"]
    return "\n".join([*lines, "}"])
