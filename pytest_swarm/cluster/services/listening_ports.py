"""Parses the kernel's socket tables, /proc/net/tcp and tcp6, for the ports on which a container listens. Pure."""

from __future__ import annotations

import re

_LISTENING = re.compile(r"^\s*\d+: ([0-9A-F]+):([0-9A-F]{4}) \S+ 0A\b(?: \w+:(\w+))?", re.MULTILINE)
"""The groups are the address, the port, and the number of connections that wait to be accepted."""
# Addresses are in the machine's byte order: 127.0.0.1 is 0100007F.
_LOOPBACK = re.compile(r"(?:0{16}FFFF0000)?[0-9A-F]{6}7F|0{24}01000000")
_DOCKER_RESOLVER = "0B00007F"


def listening_ports(tables: str) -> set[int]:
    """Return the ports to which other containers can connect."""
    return {int(port, 16) for address, port, _ in _LISTENING.findall(tables) if not _LOOPBACK.fullmatch(address)}


def loopback_ports(tables: str) -> set[int]:
    """Return the ports to which only the container itself can connect."""
    ports = {int(port, 16) for address, port, _ in _LISTENING.findall(tables) if address != _DOCKER_RESOLVER}
    return ports - listening_ports(tables)


def accepting_ports(tables: str) -> set[int]:
    """Return the listening ports on which no connection waits to be accepted."""
    queued = {int(port, 16) for _, port, waiting in _LISTENING.findall(tables) if waiting.strip("0")}
    return listening_ports(tables) - queued
