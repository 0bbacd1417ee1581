"""Lists the subnets of this node's interfaces, excluding cluster networks. Blocking, over netlink."""

from collections.abc import Iterable
from ipaddress import IPv4Interface

from orchestrator.model.network import AttachedNetwork, overlaps
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX
from orchestrator.network.rtnetlink import addresses, links

_LOOPBACK = "lo"


def host_subnets() -> dict[str, str]:
    """Map each subnet to its interface. Raises `OSError`."""
    names = {link.index: link.name for link in links()}
    return {
        str(IPv4Interface(f"{each.address}/{each.prefix_length}").network): names[each.index]
        for each in addresses()
        # An interface that appeared between the two dumps has no name yet.
        if each.index in names and names[each.index] != _LOOPBACK and not names[each.index].startswith(BRIDGE_PREFIX)
    }


def explain_overlaps(networks: Iterable[AttachedNetwork], subnets: dict[str, str]) -> list[str]:
    """Return one warning for each cluster network that overlaps a local subnet."""
    return [
        f"network {network.name} uses the subnet {network.subnet}, but {interface} is on {subnet}: this node may not "
        "reach machines there. Recreate the network with another --subnet"
        for network in networks
        for subnet, interface in subnets.items()
        if overlaps(network.subnet, subnet)
    ]
