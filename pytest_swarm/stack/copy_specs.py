"""The packet rules and host names that connect the private copies of a stack's services. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

NFT_TABLE = "swarm_replay"

ApiObject = Mapping[str, Any]


def redirections(service: ApiObject, tasks: Sequence[ApiObject], copy_task: ApiObject) -> dict[str, str]:
    """Map each address of a service (virtual IPs and tasks) to the copy's address on the same network."""
    copies = dict(_addresses(copy_task))
    virtual = [(vip["NetworkID"], vip.get("Addr", "")) for vip in service.get("Endpoint", {}).get("VirtualIPs") or ()]
    real = [*virtual, *(pair for task in tasks for pair in _addresses(task))]
    return {address.partition("/")[0]: copies[network] for network, address in real if address and network in copies}


def host_entries(original: ApiObject, copy_task: ApiObject, client: ApiObject) -> list[str]:
    """Return the `Hosts` that make a client reach the copy under each name of the `original` specification."""
    addresses = dict(_addresses(copy_task))
    own = {network["Target"] for network in _networks(client)}
    shared = [network for network in _networks(original) if network["Target"] in own.intersection(addresses)]
    names = [original["Name"], *(alias for network in shared for alias in network.get("Aliases") or ())]
    names += [f"tasks.{name}" for name in names]
    return [f"{addresses[network['Target']]} {name}" for network in shared[:1] for name in dict.fromkeys(names)]


def names_of(spec: ApiObject) -> list[str]:
    """Return the name of a service, and its aliases on all networks."""
    aliases = (alias for network in _networks(spec) for alias in network.get("Aliases") or ())
    return list(dict.fromkeys([spec["Name"], *aliases]))


def _networks(spec: ApiObject) -> Sequence[ApiObject]:
    return spec["TaskTemplate"].get("Networks") or spec.get("Networks") or ()


def _addresses(task: ApiObject) -> Iterable[tuple[str, str]]:
    for attachment in task.get("NetworksAttachments") or ():
        found = (address.partition("/")[0] for address in attachment.get("Addresses") or ())
        yield from ((attachment["Network"]["ID"], address) for address in found if ":" not in address)


def nft_script(redirected: Mapping[str, str]) -> str:
    """Return rules for a copy's network namespace that send its connections to the other copies.

    They act on addresses, so it does not matter how a proxy finds its upstreams: by DNS, virtual IP or Docker's API.
    """
    rules = "".join(f"ip daddr {real} meta l4proto tcp counter dnat to {copy}; " for real, copy in redirected.items())
    table = f"table ip {NFT_TABLE}"
    return f"add {table}; delete {table}; {table} {{ chain out {{ type nat hook output priority -110; {rules}}}; }}"


def firewall_script(allowed: Iterable[str]) -> str:
    """Return rules for a copy's network namespace that let it connect only to itself and to these addresses."""
    # The resolver of swarmd is outside the container, and nginx needs it whatever /etc/hosts says.
    usual = ("oifname lo", "ct direction reply", "udp dport 53", "tcp dport 53")
    accepted = [*usual, *(f"ip daddr {address}" for address in allowed)]
    rules = "".join(f"{match} accept; " for match in accepted) + "meta l4proto tcp reject with tcp reset; reject; "
    table = "table ip swarm_twin"
    return f"add {table}; delete {table}; {table} {{ chain out {{ type filter hook output priority 0; {rules}}}; }}"


def reached_addresses(nft_listing: str) -> set[str]:
    """Return the copies' addresses to which the rules have redirected a connection."""
    return set(re.findall(r"counter packets [1-9]\d* bytes \d+ dnat to ([\d.]+)", nft_listing))
