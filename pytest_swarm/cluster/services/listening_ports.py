"""Parses the kernel's socket tables, /proc/net/tcp and tcp6, for the ports on which a container listens. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable

_LISTENING = re.compile(r"^\s*\d+: ([0-9A-F]+):([0-9A-F]{4}) \S+ 0A\b(?: \w+:(\w+))?", re.MULTILINE)
"""The groups are the address, the port, and the number of connections that wait to be accepted."""
# Addresses are in the machine's byte order: 127.0.0.1 is 0100007F.
_LOOPBACK = re.compile(r"(?:0{16}FFFF0000)?[0-9A-F]{6}7F|0{24}01000000")
_DOCKER_RESOLVER = "0B00007F"
_ESTABLISHED = re.compile(r"^\s*\d+: [0-9A-F]+:([0-9A-F]{4}) ([0-9A-F]+):\w+ 01\b", re.MULTILINE)
_SOCKET = re.compile(r"^\s*\d+: [0-9A-F]+:([0-9A-F]{4}) ([0-9A-F]+):([0-9A-F]{4}) (?!0A)", re.MULTILINE)
SOCKET_TABLES = "cat /proc/$1/net/tcp && { cat /proc/$1/net/tcp6 || true; }"
"""A script that prints the tables of the process $1."""


def listening_ports(tables: str) -> set[int]:
    """Return the ports to which other containers can connect."""
    return {int(port, 16) for address, port, _ in _LISTENING.findall(tables) if not _LOOPBACK.fullmatch(address)}


def client_addresses(tables: str) -> list[str]:
    """Return the IPv4 address of the peer of each connection that the container has accepted from outside."""
    ports = listening_ports(tables)
    peers = [peer for port, peer in _ESTABLISHED.findall(tables) if int(port, 16) in ports]
    return [
        str(ipaddress.ip_address(bytes.fromhex(peer[-8:])[::-1])) for peer in peers if not _LOOPBACK.fullmatch(peer)
    ]


def peers_at(tables: str, port: int) -> set[tuple[str, str]]:
    """Return the address and port of each outside connection to a port, in any state: a server may close it at once."""
    sockets = _SOCKET.findall(tables)
    return {
        (peer, remote) for local, peer, remote in sockets if int(local, 16) == port and not _LOOPBACK.fullmatch(peer)
    }


def loopback_ports(tables: str) -> set[int]:
    """Return the ports to which only the container itself can connect."""
    ports = {int(port, 16) for address, port, _ in _LISTENING.findall(tables) if address != _DOCKER_RESOLVER}
    return ports - listening_ports(tables)


def accepting_ports(tables: str) -> set[int]:
    """Return the listening ports on which no connection waits to be accepted."""
    queued = {int(port, 16) for _, port, waiting in _LISTENING.findall(tables) if waiting.strip("0")}
    return listening_ports(tables) - queued


def describe_listeners(service: str, tables: str, published: int, port: int, *, as_keyword: bool) -> str:
    """Say where a task listens instead of on `port`, according to its socket tables."""
    ports = sorted(listening_ports(tables))
    local = sorted(loopback_ports(tables))
    if port in local or (local and not ports):
        return f"{service} listens only on localhost, on port {_listed(local)}: make it listen on 0.0.0.0"
    if not ports:
        return f"{service} listens on no TCP port: if it needs longer to start, give it a healthcheck"
    template = "publish={{{}: {}}}" if as_keyword else 'ports: ["{}:{}"]'
    settings = " or ".join(template.format(published, other) for other in ports)
    return f"{service} listens on port {_listed(ports)}, not on {port}: deploy it with {settings}"


def _listed(ports: Iterable[int]) -> str:
    return " and ".join(map(str, ports))
