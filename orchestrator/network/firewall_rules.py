"""Two nftables tables that restrict access to this node's tunnels and DNS server. Pure: text in, text out.

**Tunnels.** VXLAN has no authentication: any host that reaches the port could send packets into every overlay network.
So only the cluster's nodes may. Only packets to this node with the VNI of one of our networks are checked, so
other tunnels of the machine, and those of its guests, are not affected.

The nodes are a named set, which stays when the script is loaded again. A packet from a known node therefore never
sees an empty set. Other packets are dropped, and their source addresses are recorded for a minute: a node may send from
an address other than its advertised one.

**The DNS server.**

* Only the network's own containers and this node itself can query it. Packets to a gateway's port 53 from any other
  interface are dropped. A node routes, so otherwise outside hosts could query it too, and containers of one network at
  another's gateway.
* Queries and responses are not tracked, so DNS works even if the conntrack table is full, and the routing mesh, which
  translates only tracked packets, leaves port 53 alone even if a service publishes it.
"""

from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.overlay.overlay_rules import bridge_name

TUNNELS_TABLE = "swarm_tunnels"
DNS_TABLE = "swarm_names"
UNKNOWN_SOURCES = "strangers"
"""The set of source addresses whose tunnel packets were dropped."""

_TUNNELS_TEMPLATE = f"""\
add table ip {TUNNELS_TABLE}
add set ip {TUNNELS_TABLE} nodes {{ type ipv4_addr; }}
add set ip {TUNNELS_TABLE} {UNKNOWN_SOURCES} {{ type ipv4_addr; flags dynamic,timeout; timeout 1m; size 64; }}
flush table ip {TUNNELS_TABLE}
flush set ip {TUNNELS_TABLE} nodes
%(nodes)s
table ip {TUNNELS_TABLE} {{
  chain input {{
    type filter hook input priority -300; policy accept;
%(filter_rules)s  }}
  chain guard {{
    ip saddr @nodes accept
    update @{UNKNOWN_SOURCES} {{ ip saddr }}
    drop
  }}
}}
"""
_VNI = "@th,96,24"
"""The VNI's offset and length, in bits from the start of the UDP header."""
_PORTS = "meta l4proto { tcp, udp } th"
_DNS_TEMPLATE = """\
add table ip swarm_names
flush table ip swarm_names
table ip swarm_names {
  chain prerouting {
    type filter hook prerouting priority -300; policy accept;
%(untracked)s  }
  chain output {
    type filter hook output priority -300; policy accept;
%(untracked)s  }
  chain input {
    type filter hook input priority 0; policy accept;
%(filter_rules)s  }
}
"""


def tunnels_script(configuration: NetworkConfiguration) -> str:
    """The `nft -f` script that filters the VXLAN tunnels of the configuration's networks."""
    nodes = sorted(
        {address for peer in configuration.peers for address in (peer.address, peer.data_path_address) if address}
    )
    port = configuration.data_path_port
    filter_rules = [
        f'    iifname != "lo" udp dport {port} {_VNI} {vni} jump guard\n'
        for vni in sorted(network.vni for network in configuration.networks)
    ]
    return _TUNNELS_TEMPLATE % {
        "nodes": f"add element ip {TUNNELS_TABLE} nodes {{ {', '.join(nodes)} }}" if nodes else "",
        "filter_rules": "".join(filter_rules),
    }


def dns_script(configuration: NetworkConfiguration) -> str:
    """The `nft -f` script that filters port 53 at the gateways of networks with DNS."""
    with_dns = {zone.network_id for zone in configuration.dns_zones}
    networks = [network for network in configuration.networks if network.network_id in with_dns and network.gateway]
    untracked = [
        f"ip {end} {network.gateway} {_PORTS} {port} 53 notrack"
        for network in networks
        for end, port in (("daddr", "dport"), ("saddr", "sport"))
    ]
    filter_rules = [
        f'ip daddr {network.gateway} {_PORTS} dport 53 iifname != {{ "lo", "{bridge_name(network.network_id)}" }} drop'
        for network in networks
    ]
    return _DNS_TEMPLATE % {
        "untracked": "".join(f"    {line}\n" for line in untracked),
        "filter_rules": "".join(f"    {line}\n" for line in filter_rules),
    }
