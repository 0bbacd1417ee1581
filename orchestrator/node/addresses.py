"""Chooses which of this machine's IPv4 addresses the other nodes use."""

import asyncio
import ipaddress
from collections.abc import Sequence

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.network import is_ipv4
from orchestrator.model.node import MANAGEMENT_PORT
from orchestrator.network.rtnetlink import BRIDGE, VXLAN, Address, Link, addresses, links

_MAX_PORT = 65535
_NOT_ADVERTISABLE = "advertise address must be a non-zero IP address or network interface (with optional port number)"
_NO_DATA_PATH = "data path address must be a non-zero IP address or network interface (without a port number)"
_VIRTUAL_LINK_KINDS = ("veth", "tun", VXLAN)
"""The link kinds attached to a bridge for containers or virtual machines. A host bridge also has a NIC."""


def interface_addresses() -> list[tuple[str, str]]:
    """(interface name, IPv4 address) of every interface, in the kernel's order."""
    return with_interface_names(links(), addresses())


def machine_addresses() -> list[tuple[str, str]]:
    """As `interface_addresses`, without the bridges of container networks: ours, Docker's or any other."""
    found = links()
    return with_interface_names(without_container_networks(found), addresses())


def with_interface_names(interfaces: Sequence[Link], local_addresses: Sequence[Address]) -> list[tuple[str, str]]:
    """(interface name, address) of these interfaces."""
    names = {link.index: link.name for link in interfaces}
    # An interface that appeared between the two netlink dumps has no name yet. It is left out.
    return [(names[each.index], each.address) for each in local_addresses if each.index in names]


def without_container_networks(interfaces: Sequence[Link]) -> list[Link]:
    """All interfaces except bridges without a NIC."""
    with_nic = {link.master for link in interfaces if link.kind not in _VIRTUAL_LINK_KINDS}
    return [link for link in interfaces if link.kind != BRIDGE or link.index in with_nic]


def is_address(requested: str) -> bool:
    """Whether `requested` is an address, with or without a port, rather than an interface."""
    return is_ipv4(requested.rsplit(":", 1)[0])


def advertised(requested: str, local_addresses: Sequence[tuple[str, str]]) -> str:
    """The address to advertise: `requested` may be an address, "address:port", an interface, or empty to choose one.

    Raises `InvalidArgument` with Docker's message if there is no candidate, or more than one.
    """
    host = requested.rsplit(":", 1)[0]
    if host:
        by_interface = [address for name, address in local_addresses if name == host]
        if by_interface:
            return by_interface[0]
        if not is_ipv4(host) or ipaddress.IPv4Address(host).is_unspecified:
            raise InvalidArgument(_NOT_ADVERTISABLE)
        return host
    candidates = [address for _, address in local_addresses if not ipaddress.IPv4Address(address).is_loopback]
    if len(candidates) == 1:
        return candidates[0]
    if not candidates:
        raise InvalidArgument("could not find the system's IP address - specify one with --advertise-addr")
    raise InvalidArgument(
        "could not choose an IP address to advertise since this system has multiple addresses on different "
        f"interfaces ({', '.join(candidates)}) - specify one with --advertise-addr"
    )


def data_path_address(requested: str, local_addresses: Sequence[tuple[str, str]]) -> str:
    """Resolve an address or interface name to an address. Raises `InvalidArgument` with Docker's message."""
    try:
        if ":" in requested:
            raise InvalidArgument(_NO_DATA_PATH)
        return advertised(requested, local_addresses)
    except InvalidArgument:
        raise InvalidArgument(_NO_DATA_PATH) from None


def check_listen_address(requested: str, local_addresses: Sequence[tuple[str, str]]) -> None:
    """Raise `InvalidArgument` unless this machine has `requested`: an address or interface, with or without a port."""
    host, _, port = requested.rpartition(":") if ":" in requested else (requested, "", "")
    is_known = is_address(requested) or any(name == host for name, _ in local_addresses)
    if not is_known or (":" in requested and not _is_port(port)):
        raise InvalidArgument("listen address must be an IP address or network interface (with optional port number)")


def port_of(requested: str) -> int:
    """The port of "address:port"; 0 when none is given."""
    _, _, port = requested.rpartition(":") if ":" in requested else ("", "", "")
    return int(port) if _is_port(port) else 0


async def choose_advertised(requested: str) -> str:
    """The address of this machine that the other nodes use.

    Raises `InvalidArgument` as `advertised` does.
    """
    local_addresses = (
        []
        if is_address(requested)
        else await asyncio.to_thread(interface_addresses if requested else machine_addresses)
    )
    return advertised(requested, local_addresses)


async def choose_data_path(requested: str) -> str:
    """The address for overlay traffic; empty if `requested` is, which means the advertised address.

    Raises `InvalidArgument` as `data_path_address` does.
    """
    if not requested:
        return ""
    local_addresses = [] if is_address(requested) else await asyncio.to_thread(interface_addresses)
    return data_path_address(requested, local_addresses)


async def validate_listen_address(requested: str) -> None:
    """Raise `InvalidArgument` as `check_listen_address` does, with this machine's interfaces."""
    local_addresses = [] if is_address(requested) else await asyncio.to_thread(interface_addresses)
    check_listen_address(requested, local_addresses)


def management_port(listen_address: str, advertise_address: str) -> int:
    """The port to listen on as a manager. Raises `InvalidArgument` if the advertised port differs."""
    port = port_of(listen_address) or MANAGEMENT_PORT
    advertised_port = port_of(advertise_address) or port
    if advertised_port != port:
        raise InvalidArgument(f"advertise address {advertise_address} must use the port listened on: {port}")
    return port


def _is_port(text: str) -> bool:
    return text.isdecimal() and int(text) <= _MAX_PORT
