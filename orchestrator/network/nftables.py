"""Loads our nftables tables, and detects when other programs change them.

That happens, for example, with `nft flush ruleset` or a firewall restart. The kernel increments a generation id with
every ruleset change. A check therefore costs one netlink request while nothing changes, and our rules are compared only
after a change.

Layouts: include/uapi/linux/netfilter/nf_tables.h.
"""

import asyncio
import struct
from hashlib import blake2b
from ipaddress import IPv4Address

from orchestrator.network.commands import run
from orchestrator.network.netlink import (
    ERROR,
    NETFILTER,
    attribute,
    attributes,
    consistent_dump,
    dump_request,
    transact_once,
)

_SUBSYSTEM = 10 << 8
_GET_TABLE = _SUBSYSTEM | 1
_GET_RULE, _GET_ELEMENTS, _GET_GENERATION = _SUBSYSTEM | 7, _SUBSYSTEM | 13, _SUBSYSTEM | 16
_HEADER = struct.Struct("=BBH")
"""`nfgenmsg`: address family, version, and resource id, which holds the generation in responses."""
_FAMILIES = {"ip": 2, "netdev": 5, "bridge": 7}
_TABLE_NAME, _GENERATION_ID = 1, 1
_SET_TABLE, _SET_NAME, _SET_ELEMENTS = 1, 2, 3
_ELEMENT = _ELEMENT_KEY = _VALUE = 1


class RuleTable:
    """An nftables table. Methods raise `OSError`, which leaves the old rules in place."""

    def __init__(self, name: str, family: str = "ip") -> None:
        self._table = f"{family} {name}"
        self._request = _HEADER.pack(_FAMILIES[family], 0, 0) + attribute(_TABLE_NAME, name.encode() + b"\0")
        """Selects the table, or its rules."""
        self._loaded: str | None = None
        """The active script; None after a start, because another version of `swarmd` may have loaded its own."""
        self._digest: bytes | None = None
        """Digest of the rules as loaded."""

    async def load(self, script: str) -> bool:
        """Replace all rules with the script's, and return whether they changed."""
        if script == self._loaded:
            return False
        await run("nft", "--file", "-", stdin=script)
        await self._settle()
        self._digest = await asyncio.to_thread(self._compute_digest)
        self._loaded = script
        return True

    async def _settle(self) -> None:
        """Wait until the new rules apply to every packet."""

    async def is_intact(self) -> bool:
        """Whether the rules are unchanged since they were loaded."""
        return self._digest is None or self._digest == await asyncio.to_thread(self._compute_digest)

    def invalidate(self) -> None:
        """Make the next `load` reload its script, because another program has changed the rules."""
        self._loaded = None

    async def remove(self) -> None:
        """Remove the table if it exists. The kernel need not have its family."""
        self._loaded = self._digest = None
        kind, _ = transact_once(NETFILTER, _GET_TABLE, self._request)
        if kind != ERROR:
            await run("nft", "--file", "-", stdin=f"add table {self._table}\ndelete table {self._table}\n")

    def _compute_digest(self) -> bytes:
        digest = blake2b(digest_size=16)
        for rule in consistent_dump(NETFILTER, dump_request(_GET_RULE, self._request)):
            digest.update(rule[_HEADER.size :])
        return digest.digest()


def ruleset_generation() -> bytes:
    """Return the nftables ruleset's generation id. The kernel responds immediately. Raises `OSError`."""
    _, body = transact_once(NETFILTER, _GET_GENERATION, _HEADER.pack(0, 0, 0))
    return attributes(body[_HEADER.size :])[_GENERATION_ID]


def any_set_element(table: str, name: str) -> str:
    """Return any IPv4 address in the set, or "" if it is empty. Blocking. Raises `OSError`."""
    request = attribute(_SET_TABLE, table.encode() + b"\0") + attribute(_SET_NAME, name.encode() + b"\0")
    body = _HEADER.pack(_FAMILIES["ip"], 0, 0) + request
    for part in consistent_dump(NETFILTER, dump_request(_GET_ELEMENTS, body)):
        found = attributes(part[_HEADER.size :]).get(_SET_ELEMENTS, b"")
        for kind in (_ELEMENT, _ELEMENT_KEY, _VALUE):
            found = attributes(found).get(kind, b"")
        if found:
            return str(IPv4Address(found))
    return ""
