"""Parses the kernel's socket tables for the ports on which a container listens. Pure."""

from __future__ import annotations

import re

_LISTENING = re.compile(r"^\s*\d+: ([0-9A-F]+):([0-9A-F]{4}) \S+ 0A\b", re.MULTILINE)
# Addresses are in the machine's byte order: 127.0.0.1 is 0100007F.
_LOOPBACK = re.compile(r"(?:0{16}FFFF0000)?[0-9A-F]{6}7F|0{24}01000000")


def listening_ports(tables: str) -> set[int]:
    """Return the ports in /proc/net/tcp and tcp6 to which other containers can connect."""
    return {int(port, 16) for address, port in _LISTENING.findall(tables) if not _LOOPBACK.fullmatch(address)}
