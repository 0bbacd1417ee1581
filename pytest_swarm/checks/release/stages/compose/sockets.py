"""Decides from a container's kernel tables whether other containers have sent it requests. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection

from pytest_swarm.cluster.services.listening_ports import listening_ports

TABLES = tuple(f"/proc/net/{table}" for table in ("snmp", "arp", "tcp", "tcp6"))
_SOCKET = re.compile(r"^\s*\d+: \w+:(\w{4}) (?:0{16}FFFF0000)?(\w{8}):\w{4} (?!0A)(\w\w) ", re.MULTILINE)
_NEIGHBOUR = re.compile(r"^(\d+(?:\.\d+){3}) +0x", re.MULTILINE)
_ESTABLISHED = "01"


@dataclasses.dataclass(frozen=True)
class ContainerSockets:
    """The state of a container's network. A closed connection stays listed for a minute, at one of its ends."""

    ports: frozenset[int] = frozenset()
    accepted: int = 0
    """The number of connections accepted so far."""
    segments: int = 0
    """The number of TCP segments received so far."""
    clients: frozenset[str] = frozenset()
    connected: frozenset[str] = frozenset()
    """The clients whose connections are open."""
    servers: frozenset[str] = frozenset()
    neighbours: frozenset[str] = frozenset()
    """The addresses with which the container has exchanged packets."""


def parse_sockets(tables: str) -> ContainerSockets:
    """Parse the concatenated `TABLES`."""
    rows = [line.split() for line in tables.splitlines() if line.startswith("Tcp:")]
    counters = dict(zip(*rows, strict=False)) if rows[1:] else {}
    ports = listening_ports(tables)
    found = [
        (int(port, 16) in ports, ".".join(map(str, bytes.fromhex(peer)[::-1])), state)
        for port, peer, state in _SOCKET.findall(tables)
    ]
    return ContainerSockets(
        ports=frozenset(ports),
        accepted=int(counters.get("PassiveOpens", 0)),
        segments=int(counters.get("InSegs", 0)),
        clients=frozenset(peer for is_inbound, peer, _ in found if is_inbound),
        connected=frozenset(peer for is_inbound, peer, state in found if is_inbound and state == _ESTABLISHED),
        servers=frozenset(peer for is_inbound, peer, _ in found if not is_inbound),
        neighbours=frozenset(_NEIGHBOUR.findall(tables)),
    )


def was_called(before: ContainerSockets, now: ContainerSockets, callers: Collection[str]) -> bool:
    """Whether one of the `callers` has connected since `before`, or has used a keep-alive connection."""
    peers = before.clients | now.clients | ((before.neighbours | now.neighbours) - now.servers)
    # A restart resets the counters.
    has_accepted = now.accepted not in (0, before.accepted) and not peers.isdisjoint(callers)
    return has_accepted or (now.segments > before.segments and not before.connected.isdisjoint(callers))
