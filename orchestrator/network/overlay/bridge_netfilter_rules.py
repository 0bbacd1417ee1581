"""Rules that keep frames bridged between tasks out of connection tracking, NAT and the machine's firewall.

With `bridge-nf-call-iptables=1`, the kernel runs the IPv4 hooks for every frame on every bridge. The setting belongs to
the machine: Docker needs it for `icc=false`, and a bridge cannot opt out. So the data plane works with either value:

* Bridged frames are not tracked, and the firewall accepts untracked packets between our bridges' ports (`ingress`).
* The bridge forwards a translated packet itself instead of routing it. It returns a frame to the port it came from only
  in hairpin mode, which a task needs to reach itself through a balancer (`overlay`).

Only the bridge hook knows whether a frame is addressed to this node, and only the IPv4 hook knows the bridge's name
(`meta ibrname` needs a module that some kernels lack). A packet mark carries the first fact to the second hook. The
destination address is not enough: translated connections outlive the node's claim on a released address.

Pure.
"""

from collections.abc import Iterator, Sequence

from orchestrator.model.network import AttachedNetwork
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX, bridge_name

_FOR_NODE = 0x00000800
"""The packet mark bit for frames addressed to this node. It is cleared before routing."""
_OTHER_BITS = 0xFFFFFFFF ^ _FOR_NODE


def mark_frames_for_node(networks: Sequence[AttachedNetwork]) -> Iterator[str]:
    """Rules for the bridge family's prerouting hook."""
    for network in networks:
        yield f"meta pkttype host ip daddr {network.subnet} meta mark set meta mark | {_FOR_NODE:#x}"


def notrack_bridged(networks: Sequence[AttachedNetwork]) -> Iterator[str]:
    """Rules for the IPv4 prerouting hook, before connection tracking."""
    for network in networks:
        within = f"ip daddr {network.subnet}"
        yield f"{within} meta mark & {_FOR_NODE:#x} != 0 meta mark set meta mark & {_OTHER_BITS:#x} accept"
        # The lookup protects a packet that passed the bridge hook just before these rules were loaded.
        yield f'iifname "{bridge_name(network.network_id)}" {within} fib daddr type != local notrack'
    for kind in ("broadcast", "multicast"):
        yield f'iifname "{BRIDGE_PREFIX}*" meta pkttype {kind} notrack'
