"""The routing mesh and the virtual IPs as one nftables script: which connections go to which task.

Design of the rules (kernel sources: net/netfilter/nf_tables_api.c, nf_tables_core.c):

* One transaction replaces all rules, and the base chains stay. A packet reads the generation once per base chain and
  then sees all of the old rules or all of the new. If the chains themselves were deleted and recreated, as `delete
  table` does, a packet could pass the new chain before the commit and the old one after it, and match neither.
* No sets and no maps on the path of a request. Their elements carry a separate generation, read at each lookup: a
  packet inside the old rules could look into an old map just after the commit and find it empty. So endpoints are a
  sequence of rules, each taking every n-th of the connections that reach it: of three endpoints the first takes one in
  three, the second one in two of the rest, the third what is left. `numgen inc` counts atomically over all CPUs, so the
  shares are exact. On a kernel without it, each rule takes its share at random.
* Each connection gets a mark that identifies it as ours and names its endpoint. The rules for masquerading and for the
  engine's firewall look only at the mark, so they never change. It also finds the connections of one endpoint quickly.
* Masquerading sends the responses back through this node: from tasks on other nodes, and from a task that is its own
  client. If the client is on the node's loopback, it also makes the source address routable.
* Each connection goes to the target port that its task was created with. After an update of the target port, old tasks
  do not listen on the new one.
* A service without an endpoint refuses: a reset or "port unreachable" at once, as in swarm mode. It refuses before the
  connection is tracked, so no entry is left that could blackhole the client's next attempt from the same port.
* As in IPVS, only the first packet of a TCP connection is balanced. A later packet of a connection whose task exited
  gets a reset from this node. If another task got it, that might have an older connection with the same addresses and
  ports in TIME_WAIT, which acknowledges and never resets: the client would wait forever.
* Connections to a port of the HTTP ingress go to the node's haproxy, even without an endpoint: there, requests wait.

Every node's bridge on the network has the service's virtual IP (`virtual_ips`). So each node balances the
requests of its own tasks, and only those:

* The address works for the network's containers and the node itself, and is unreachable from elsewhere.
* It is an address of the node, but ports that other services publish, in the mesh or on the node, must not be reachable
  at it. So its rules come first. Connections that they do not balance are translated to the address itself, and no
  later rule changes that.
* ARP about it is not accepted from the tunnels, because the bridges of all nodes have it (`frame_filter_rules`).

The bridge also has the addresses of tasks that have just exited (`released_addresses_rules`), by the same rules.

Networks are isolated: traffic from one is forwarded to another only if it was balanced there, for a published port.

Pure: text in, text out.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from ipaddress import IPv4Address

from msgspec import Struct

from orchestrator.model.network import LoadBalancedService, NetworkConfiguration
from orchestrator.model.service import PortConfig, PublishMode
from orchestrator.network.http.config_rules import PORT as HTTP_PORT
from orchestrator.network.overlay.bridge_netfilter_rules import notrack_bridged
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX, bridge_name
from orchestrator.network.overlay.released_addresses_rules import ReleasedAddress, bridge_addresses_of

MARK = 0x53000000
"""High byte of the connection mark of every connection that this node balances."""
MARK_MASK = 0xFF000000
ENDPOINT_MASK = 0x00FFFFFF
"""The rest of the mark: the low three bytes of the endpoint's address, which are unique within a /8."""

_BEFORE_DOCKER = 5
"""Priority offset that puts our chains before the engine's NAT, because the first chain to translate wins."""
_DNAT_PRIORITY = -100 - _BEFORE_DOCKER
_SNAT_PRIORITY = 100 - _BEFORE_DOCKER
_FILTER_BEFORE_DOCKER = -_BEFORE_DOCKER
_PROTOCOLS = ("tcp", "udp")
"""The protocols that virtual IPs are balanced for, on all ports."""
_FIRST_PACKET = {"tcp": " tcp flags & (fin | syn | rst | ack) == syn", "udp": ""}
"""The match for a connection's first packet, by protocol."""
_IS_OURS = f"ct mark & {MARK_MASK:#010x} == {MARK:#010x}"

_TEMPLATE = f"""\
add table ip swarm
flush table ip swarm
table ip swarm {{
  chain spoofed_loopback {{
    type filter hook prerouting priority -300; policy accept;
    iifname != "lo" ip daddr 127.0.0.0/8 drop
  }}
  chain foreign {{
    type filter hook prerouting priority -299; policy accept;
%(cross_network)s  }}
  chain switched {{
    type filter hook prerouting priority -298; policy accept;
%(notrack_bridged)s  }}
  chain services {{
%(balanced)s  }}
  chain virtual {{
%(virtual)s  }}
  chain members {{
%(bridge_jumps)s  }}
  chain not_balanced {{
%(not_balanced)s  }}
  chain prerouting {{
    type nat hook prerouting priority {_DNAT_PRIORITY}; policy accept;
    jump members
    jump not_balanced
%(local_jumps)s  }}
  chain output {{
    type nat hook output priority {_DNAT_PRIORITY}; policy accept;
    jump virtual
    jump not_balanced
    oifname "lo" jump services
  }}
  chain postrouting {{
    type nat hook postrouting priority {_SNAT_PRIORITY}; policy accept;
    {_IS_OURS} masquerade
  }}
  chain refused {{
%(refused)s  }}
  chain input {{
    type filter hook input priority 0; policy accept;
    ct state new jump refused
  }}
  chain local_output {{
    type filter hook output priority 0; policy accept;
    # After a translation, this hook still sees the original route's interface.
    ct state new oifname "lo" ct status & dnat == 0 jump refused
  }}
  chain apart {{
%(isolation)s  }}
  chain forward {{
    type filter hook forward priority {_FILTER_BEFORE_DOCKER}; policy accept;
    {_IS_OURS} accept
    jump apart
  }}
}}
"""
"""The chains' names cannot change: an upgraded node would keep the old chains in the kernel."""

Backend = tuple[str, str]
"""(address of an endpoint, the destination to translate to)."""


class NodeFacts(Struct, frozen=True):
    """What the rules depend on besides the configuration."""

    bridge_macs: tuple[tuple[str, str], ...] = ()
    """(bridge, MAC address) pairs."""
    has_numgen: bool = True
    local_addresses: tuple[str, ...] | None = None
    """The node's addresses, if the kernel cannot look them up with `fib`."""


def endpoint_mark(address: str) -> int:
    """The connection mark of connections balanced to the endpoint."""
    return MARK | (int(IPv4Address(address)) & ENDPOINT_MASK)


def ingress_script(
    configuration: NetworkConfiguration,
    http_ports: Set[int] = frozenset(),
    dnat_target: str = "",
    released: Sequence[ReleasedAddress] = (),
    node: NodeFacts | None = None,
) -> str:
    """The `nft -f` script for the configuration's load balancing and network isolation.

    `http_ports` are the published TCP ports that haproxy serves, listening at `dnat_target`.
    """
    node = node or NodeFacts()
    # haproxy's own port cannot be redirected to it: direct and redirected connections would be indistinguishable.
    http_ports = http_ports - {HTTP_PORT}
    balanced: list[str] = []
    # Only redirected connections reach haproxy.
    guard = (f"tcp dport {HTTP_PORT} ct status & dnat == dnat accept", f"tcp dport {HTTP_PORT} reject with tcp reset")
    refused = list(guard) if http_ports else []
    for service in configuration.services:
        for port in service.ports:
            if port.publish_mode is not PublishMode.INGRESS or not port.published_port:
                continue
            if port.protocol == "tcp" and port.published_port in http_ports:
                balanced.append(f"tcp dport {port.published_port}{_FIRST_PACKET['tcp']} dnat to {dnat_target}")
                refused.append(_reject(port))
                continue
            targets = [(e.address, e.target_of(port)) for e in service.endpoints if e.address]
            backends = [(address, f"{address}:{target}") for address, target in targets if target is not None]
            if backends:
                balanced += _balance(f"{port.protocol} dport {port.published_port}", port.protocol, backends, node)
            if not backends or port.protocol == "tcp":
                refused.append(_reject(port))
    addresses = (*virtual_ips(configuration), *bridge_addresses_of(released))
    return _TEMPLATE % {
        "balanced": _indented(balanced),
        "refused": _indented([*refused, *_reject_unbalanced(addresses)]),
        "virtual": _indented([*_balance_vips(configuration, node), *_redirect_released(configuration, released, node)]),
        "bridge_jumps": _indented(_bridge_jumps(configuration, released)),
        "not_balanced": _indented(f"ip daddr {address} dnat to {address}" for _, address in addresses),
        "cross_network": _indented(_drop_cross_network(configuration)),
        "notrack_bridged": _indented(notrack_bridged(configuration.networks, dict(node.bridge_macs))),
        "isolation": _indented(_isolate_networks(configuration)),
        "local_jumps": _indented(_local_jumps(node)),
    }


def virtual_ips(configuration: NetworkConfiguration) -> tuple[tuple[str, str], ...]:
    """The sorted (bridge, address) pairs of all virtual IPs that this node's bridges must have."""
    local_networks = {network.network_id for network in configuration.networks}
    return tuple(
        sorted(
            {
                (bridge_name(network_id), address)
                for service in configuration.services
                for network_id, address in service.virtual_ips
                if network_id in local_networks
            }
        )
    )


def _local_jumps(node: NodeFacts) -> list[str]:
    if node.local_addresses is None:
        return ["fib daddr type local jump services"]
    return [f"ip daddr {address} jump services" for address in node.local_addresses]


def _balance(match: str, protocol: str, backends: list[Backend], node: NodeFacts) -> Iterator[str]:
    yield f"{match}{_FIRST_PACKET[protocol]} jump {{"
    for position, (address, target) in enumerate(backends):
        share = _one_in(len(backends) - position, node)
        yield f"  meta l4proto {protocol} {share}ct mark set {endpoint_mark(address):#010x} dnat to {target}"
    yield "}"


def _one_in(count: int, node: NodeFacts) -> str:
    if count == 1:
        return ""
    return f"numgen inc mod {count} == 0 " if node.has_numgen else f"meta random < {2**32 // count} "


def _reject(port: PortConfig) -> str:
    verdict = "reject with tcp reset" if port.protocol == "tcp" else "reject"
    return f"{port.protocol} dport {port.published_port} {verdict}"


def _balance_vips(configuration: NetworkConfiguration, node: NodeFacts) -> Iterator[str]:
    for network in configuration.networks:
        for service in configuration.services:
            backends = _backends_on(service, network.network_id)
            for network_id, vip in service.virtual_ips if backends else ():
                if network_id == network.network_id:
                    for protocol in _PROTOCOLS:
                        yield from _balance(f"ip daddr {vip} meta l4proto {protocol}", protocol, backends, node)


def _bridge_jumps(configuration: NetworkConfiguration, released: Sequence[ReleasedAddress]) -> Iterator[str]:
    """Traffic from a network's bridge is balanced on that network only."""
    balanced = {network_id for service in configuration.services for network_id, _ in service.virtual_ips}
    balanced.update(address.network_id for address in released)
    for network in configuration.networks:
        if network.network_id in balanced:
            yield f'iifname "{bridge_name(network.network_id)}" ip daddr {network.subnet} jump virtual'


def _backends_on(service: LoadBalancedService, network_id: str) -> list[Backend]:
    found = (endpoint.address_on(network_id) for endpoint in service.endpoints)
    return [(address, address) for address in found if address is not None]


def _redirect_released(
    configuration: NetworkConfiguration, released: Sequence[ReleasedAddress], node: NodeFacts
) -> Iterator[str]:
    """Redirect clients of an exited task to another task, if a virtual IP shows that tasks are interchangeable."""
    services = {service.service_id: service for service in configuration.services}
    for old in released:
        service = services.get(old.service_id)
        if service is None or not old.clients or old.network_id not in dict(service.virtual_ips):
            continue
        if backends := _backends_on(service, old.network_id):
            match = f"ip saddr {{ {', '.join(old.clients)} }} ip daddr {old.address} meta l4proto tcp"
            yield from _balance(match, "tcp", backends, node)


def _reject_unbalanced(addresses: tuple[tuple[str, str], ...]) -> Iterator[str]:
    """Traffic that was not balanced must not reach the node's own servers, which may listen on all addresses."""
    for _, address in addresses:
        yield f"ip daddr {address} meta l4proto tcp reject with tcp reset"
        yield f"ip daddr {address} meta l4proto udp reject"


def _drop_cross_network(configuration: NetworkConfiguration) -> Iterator[str]:
    """Containers on one network cannot reach the bridge's addresses on another."""
    for network in configuration.networks:
        bridge = bridge_name(network.network_id)
        yield f'iifname "{BRIDGE_PREFIX}*" iifname != "{bridge}" ip daddr {network.subnet} drop'


def _isolate_networks(configuration: NetworkConfiguration) -> Iterator[str]:
    for network in configuration.networks:
        bridge = bridge_name(network.network_id)
        yield f'iifname "{bridge}" oifname != "{bridge}" oifname "{BRIDGE_PREFIX}*" drop'
        if network.internal:
            yield f'iifname "{bridge}" oifname != "{bridge}" drop'
            yield f'oifname "{bridge}" iifname != "{bridge}" drop'


def _indented(lines: Iterable[str]) -> str:
    return "".join(f"    {line}\n" for line in lines)
