"""Rules that keep frames bridged between tasks out of connection tracking, NAT and the machine's firewall.

With `bridge-nf-call-iptables=1`, the kernel runs the IPv4 hooks for every frame on every bridge. The setting belongs to
the machine: Docker needs it for `icc=false`, and a bridge cannot opt out. So the data plane works with either value:

* Bridged frames are not tracked, and the firewall accepts untracked packets between our bridges' ports (`ingress`).
* The bridge forwards a translated packet itself instead of routing it. It returns a frame to the port it came from only
  in hairpin mode, which a task needs to reach itself through a balancer (`overlay`).

A frame is bridged if its destination is not the bridge's MAC address, which the engine fixes at creation. The IP
address is not enough: translated connections outlive the node's claim on a released address.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence

from orchestrator.model.network import AttachedNetwork
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX, bridge_name


def notrack_bridged(networks: Sequence[AttachedNetwork], bridge_macs: Mapping[str, str]) -> Iterator[str]:
    """Rules for the IPv4 prerouting hook, before connection tracking."""
    for network in networks:
        bridge = bridge_name(network.network_id)
        if mac := bridge_macs.get(bridge):
            yield f'iifname "{bridge}" ip daddr {network.subnet} ether daddr != {mac} notrack'
    for kind in ("broadcast", "multicast"):
        yield f'iifname "{BRIDGE_PREFIX}*" meta pkttype {kind} notrack'
