"""The nftables scripts that replace IPVS, and Docker's rules for published ports. Pure."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Sequence

from pytest_swarm.cluster.balancer.endpoints import Endpoint

GATEWAY_BRIDGE = "docker_gwbridge"
_TABLE = "ip balancer"
# Just before Docker's own translations, which have the priorities -100 and 100.
_CHAINS = {
    "guard": "filter hook prerouting priority -300",
    "inbound": "nat hook prerouting priority -101",
    "local": "nat hook output priority -101",
    "outbound": "nat hook postrouting priority 99",
}


def balancing_script(endpoints: Iterable[Endpoint], *, has_numgen: bool, first: int = 0) -> str:
    """Return the rules of one network's balancer. Each round-robin begins with its task number `first`, modulo.

    Without an active task, a connection matches no rule, and the balancer's own namespace refuses it, as IPVS does.
    """
    tasks: dict[str, set[str]] = defaultdict(set)
    for endpoint in endpoints:
        if endpoint.is_withdrawn:
            continue
        tasks[f"ip daddr {endpoint.virtual_ip}"].add(endpoint.address)
        for port in endpoint.ports:
            tasks[f"{port.protocol} dport {port.number}"].add(endpoint.address)
    rules = ["outbound ct status dnat masquerade"]
    for match, addresses in sorted(tasks.items()):
        in_turn = deque(sorted(addresses))
        in_turn.rotate(-first)
        # One rule for each task: while a map is replaced, the kernel may find it empty, and refuse a connection.
        for index, address in enumerate(in_turn):
            share = _one_in(len(addresses) - index, has_numgen)
            rules.append(f"inbound {match} {share}dnat to {address}")
    return _script(rules)


def publishing_script(endpoints: Iterable[Endpoint], node_addresses: Collection[str], balancer: str) -> str:
    """Return the node's own rules, which pass its published ports to the ingress network's `balancer`."""
    rules = [
        # Requests to 127.0.0.1 need route_localnet, which would also let a task reach the engine's diagnostic port.
        'guard iifname != "lo" ip daddr 127.0.0.0/8 drop',
        f'outbound oifname "{GATEWAY_BRIDGE}" ip saddr 127.0.0.0/8 masquerade',
    ]
    # The addresses are listed, because the kernels of WSL and LinuxKit have no `fib` expression.
    for port in sorted({port for endpoint in endpoints for port in endpoint.ports}):
        for address in sorted(node_addresses):
            rule = f"ip daddr {address} {port.protocol} dport {port.number} dnat to {balancer}"
            rules += [f"inbound {rule}", f"local {rule}"]
    return _script(rules)


def _one_in(count: int, has_numgen: bool) -> str:
    if count == 1:
        return ""
    return f"numgen inc mod {count} == 0 " if has_numgen else f"meta random < {2**32 // count} "


def _script(rules: Sequence[str]) -> str:
    """Return one transaction that replaces the table's rules. Each rule begins with its chain."""
    lines = [f"add table {_TABLE}"]
    lines += [f"add chain {_TABLE} {name} {{ type {hook}; }}" for name, hook in _CHAINS.items()]
    lines.append(f"flush table {_TABLE}")
    lines += [f"add rule {_TABLE} {rule}" for rule in rules]
    return "\n".join(lines) + "\n"
