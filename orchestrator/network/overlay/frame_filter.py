"""Attaches the rules of `frame_filter_rules` to the current ports of the cluster's bridges."""

import asyncio
from collections.abc import Sequence

from orchestrator.model.network import AttachedNetwork
from orchestrator.network import rtnetlink
from orchestrator.network.commands import CommandFailed
from orchestrator.network.nftables import RuleTable
from orchestrator.network.overlay.frame_filter_rules import BridgePorts, frame_filter_script
from orchestrator.network.overlay.overlay_rules import bridge_name, tunnel_name

_ATTEMPTS = 10


class FrameFilter(RuleTable):
    def __init__(self) -> None:
        super().__init__("swarm", "netdev")

    async def apply(
        self, networks: Sequence[AttachedNetwork], shared: Sequence[tuple[str, str]], stopping: Sequence[str]
    ) -> None:
        """Load the rules for these addresses. Raises `OSError`."""
        bridges = await asyncio.to_thread(_observe, networks) if shared or stopping else []
        for _ in range(_ATTEMPTS):
            script = frame_filter_script(bridges, shared, stopping)
            try:
                await (self.load(script) if script else self.remove())
            except CommandFailed:
                # Older kernels reject the port of a container that has just exited.
                tried = bridges
                bridges = await asyncio.to_thread(_observe, networks)
                if bridges == tried:
                    raise
            else:
                return
        raise OSError(f"the bridges' ports changed during each of {_ATTEMPTS} attempts to filter them")


def _observe(networks: Sequence[AttachedNetwork]) -> list[BridgePorts]:
    tunnels = {link.name: link for link in rtnetlink.links(rtnetlink.VXLAN) if link.master}
    ports = rtnetlink.links(rtnetlink.VETH)
    found = []
    for network in networks:
        if tunnel := tunnels.get(tunnel_name(network.network_id)):
            bridge = bridge_name(network.network_id)
            containers = tuple(port.name for port in ports if port.master == tunnel.master)
            found.append(BridgePorts(bridge, network.subnet, tunnel.name, tunnel.index, containers))
    return found
