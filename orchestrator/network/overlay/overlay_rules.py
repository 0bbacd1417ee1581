"""Computes the tunnels that the overlay networks need, and the kernel changes that create them.

Every node has one bridge per network, with the network's whole subnet on it, and one VXLAN device enslaved to that
bridge. The VXLAN device does not learn addresses: a frame for an address that is not on this node goes to every peer,
whose bridges decide. So no node can have a stale entry for a task, at the price of a few copied frames.

Pure. The changes leave out everything that is already right, so a restart of `swarmd` disturbs no traffic.
"""

from collections.abc import Sequence

from msgspec import Struct

from orchestrator.model.network import NetworkConfiguration

BRIDGE_PREFIX = "sw-"
TUNNEL_PREFIX = "vx-"
_ID_CHARACTERS = 12
"""Characters of the network id in a device name. With the prefix that makes 15, the limit for interface names."""


class Tunnel(Struct, frozen=True):
    """A desired or observed VXLAN device."""

    name: str
    vni: int
    port: int
    bridge: str
    """Name of the bridge it is enslaved to; empty = none."""
    peers: tuple[str, ...]
    """Sorted addresses of the nodes that get the frames."""
    is_up: bool = True


class TunnelChanges(Struct, frozen=True):
    """Changes to the kernel's devices, in the order of the fields."""

    delete: tuple[str, ...] = ()
    """Device names: tunnels of removed networks, and tunnels that must be created again."""
    create: tuple[Tunnel, ...] = ()
    """New tunnels. Their peers are in `add_peers`."""
    attach: tuple[tuple[str, str], ...] = ()
    """(device, bridge): tunnels to enslave and set up."""
    add_peers: tuple[tuple[str, str], ...] = ()
    """(device, peer address)."""
    remove_peers: tuple[tuple[str, str], ...] = ()


def bridge_name(network_id: str) -> str:
    return BRIDGE_PREFIX + network_id[:_ID_CHARACTERS]


def tunnel_name(network_id: str) -> str:
    return TUNNEL_PREFIX + network_id[:_ID_CHARACTERS]


def desired_tunnels(configuration: NetworkConfiguration) -> tuple[Tunnel, ...]:
    port = configuration.data_path_port
    peers = tuple(sorted({peer.data_path_address or peer.address for peer in configuration.peers if peer.address}))
    return tuple(
        Tunnel(tunnel_name(network.network_id), network.vni, port, bridge_name(network.network_id), peers)
        for network in configuration.networks
    )


def plan_tunnels(desired: Sequence[Tunnel], observed: Sequence[Tunnel]) -> TunnelChanges:
    """The changes that turn the observed tunnels into the desired ones; empty when they are equal."""
    by_name = {tunnel.name: tunnel for tunnel in desired}
    # The VNI and the port of an existing VXLAN device cannot be changed.
    kept = {
        tunnel.name: tunnel
        for tunnel in observed
        if tunnel.name in by_name and (tunnel.vni, tunnel.port) == (by_name[tunnel.name].vni, by_name[tunnel.name].port)
    }
    add_peers: list[tuple[str, str]] = []
    remove_peers: list[tuple[str, str]] = []
    for tunnel in desired:
        present = kept[tunnel.name].peers if tunnel.name in kept else ()
        add_peers += [(tunnel.name, peer) for peer in tunnel.peers if peer not in present]
        remove_peers += [(tunnel.name, peer) for peer in present if peer not in tunnel.peers]
    return TunnelChanges(
        delete=tuple(tunnel.name for tunnel in observed if tunnel.name not in kept),
        create=tuple(tunnel for tunnel in desired if tunnel.name not in kept),
        attach=tuple((tunnel.name, tunnel.bridge) for tunnel in desired if not _is_attached(tunnel, kept)),
        add_peers=tuple(add_peers),
        remove_peers=tuple(remove_peers),
    )


def _is_attached(tunnel: Tunnel, kept: dict[str, Tunnel]) -> bool:
    present = kept.get(tunnel.name)
    return present is not None and present.bridge == tunnel.bridge and present.is_up
