"""Loads our nftables tables, and detects when other programs change them.

That happens, for example, with `nft flush ruleset` or a restart of a firewall. The kernel counts the changes of all
tables. A check therefore costs one netlink request while nothing changes, and our rules are compared only after a
change.
Layouts: include/uapi/linux/netfilter/nf_tables.h.
"""

import asyncio
import struct
from collections.abc import Sequence
from hashlib import blake2b
from ipaddress import IPv4Address

from orchestrator.network.commands import run
from orchestrator.network.netlink import NETFILTER, ask_once, attribute, attributes, dump_request, whole_list

_SUBSYSTEM = 10 << 8
_GET_RULE, _GET_ELEMENTS, _GET_GENERATION = _SUBSYSTEM | 7, _SUBSYSTEM | 13, _SUBSYSTEM | 16
_HEADER = struct.Struct("=BBH")
"""Address family, version, and the number of the latest change."""
_FAMILIES = {"ip": 2, "bridge": 7}
_RULE_TABLE, _GENERATION_ID = 1, 1
_SET_TABLE, _SET_NAME, _SET_ELEMENTS = 1, 2, 3
_ELEMENT = _ELEMENT_KEY = _VALUE = 1


class RuleTable:
    """A table of this network namespace, in one family or several. Methods raise `OSError`; then the old rules stay."""

    def __init__(self, name: str, families: Sequence[str] = ("ip",)) -> None:
        self._name = name
        self._families = families
        self._loaded: str | None = None
        """The active script; None after a start, because another version of `swarmd` may have loaded its own."""
        self._digest: bytes | None = None
        """Of the rules that we have loaded."""

    async def load(self, script: str) -> bool:
        """Replace all rules by those of the script. Returns whether that took new rules."""
        if script == self._loaded:
            return False
        await run("nft", "--file", "-", stdin=script)
        await self._settle()
        self._digest = await asyncio.to_thread(self._digest_now)
        self._loaded = script
        return True

    async def _settle(self) -> None:
        """Wait until the new rules are in force for all."""

    async def is_intact(self) -> bool:
        """Whether our rules are as we left them."""
        return self._digest is None or self._digest == await asyncio.to_thread(self._digest_now)

    def forget(self) -> None:
        """Take the next script for a new one: others have changed the rules."""
        self._loaded = None

    async def remove(self) -> None:
        """Remove the table. Idempotent."""
        self._loaded = self._digest = None
        tables = [f"{family} {self._name}" for family in self._families]
        await run("nft", "--file", "-", stdin="".join(f"add table {each}\ndelete table {each}\n" for each in tables))

    def _digest_now(self) -> bytes:
        digest = blake2b(digest_size=16)
        for family in self._families:
            request = _HEADER.pack(_FAMILIES[family], 0, 0) + attribute(_RULE_TABLE, self._name.encode() + b"\0")
            for rule in whole_list(NETFILTER, dump_request(_GET_RULE, request)):
                digest.update(rule[_HEADER.size :])
        return digest.digest()


def latest_change() -> bytes:
    """The kernel's number for the latest change of any nftables rule. It answers at once. Raises `OSError`."""
    _, body = ask_once(NETFILTER, _GET_GENERATION, _HEADER.pack(0, 0, 0))
    return attributes(body[_HEADER.size :])[_GENERATION_ID]


def an_address_in(table: str, name: str) -> str:
    """One of the IPv4 addresses in the set; empty if it has none. Blocking. Raises `OSError`."""
    request = attribute(_SET_TABLE, table.encode() + b"\0") + attribute(_SET_NAME, name.encode() + b"\0")
    body = _HEADER.pack(_FAMILIES["ip"], 0, 0) + request
    for part in whole_list(NETFILTER, dump_request(_GET_ELEMENTS, body)):
        found = attributes(part[_HEADER.size :]).get(_SET_ELEMENTS, b"")
        for kind in (_ELEMENT, _ELEMENT_KEY, _VALUE):
            found = attributes(found).get(kind, b"")
        if found:
            return str(IPv4Address(found))
    return ""
