"""The routing mesh of this node: loads the rules from `ingress_rules`, and lets their traffic pass the firewall.

For that, the machine's own firewall gets rules for four kinds of packets, made with `iptables` like the engine's:

* Forwarded to a task: the engine drops what is not its own. It runs the chain `DOCKER-USER` first, and never changes
  it.
* Bridged between tasks: the firewall sees these, too, if the machine filters bridged traffic
  (`bridge_netfilter_rules`).
* Redirected to haproxy, if the node has a port of the HTTP ingress: a firewall that uses an allowlist does not know the
  port where haproxy listens. Ports of the mesh, and of the engine, bypass that list too.
* From tasks to the node's DNS server: such a firewall would block their queries. The engine's own server is inside each
  container. The table `swarm_names` controls who may query ours.
"""

import asyncio
import ctypes
import os
import platform
from collections.abc import Callable, Collection

from orchestrator.network import rtnetlink
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK, NodeFacts
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.dns.forwarding import DNS_PORT
from orchestrator.network.http.config_rules import PORT as HTTP_PORT
from orchestrator.network.kernel_features import FIB, NUMGEN, Feature, find_missing
from orchestrator.network.nftables import RuleTable
from orchestrator.network.overlay.bridge_addresses import is_virtual
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX

# Waits until no packet in the network stack can have seen the old rules.
#
# Netfilter passes a packet from the balancing rule to conntrack within one RCU read section. So after an RCU grace
# period each such packet has either been tracked or dropped. `membarrier(2)` waits for exactly that: its global command
# is a `synchronize_rcu()` (kernel/sched/membarrier.c), which takes about 10 ms on an idle machine.

_MEMBARRIER_NUMBERS = {"x86_64": 324, "aarch64": 283, "riscv64": 283, "armv7l": 389, "ppc64le": 365, "s390x": 356}
"""The system call number of `membarrier` by architecture. The C library has no wrapper for it."""
_MEMBARRIER_CMD_GLOBAL = 1

_FALLBACK_S = 0.1
"""The wait without `membarrier`: packets take microseconds, and a stalled CPU adds milliseconds."""

Rule = tuple[str, ...]
"""The chain and the rule specification, as `iptables` arguments."""

_USER_CHAIN = "DOCKER-USER"
_FORWARDED: Rule = (_USER_CHAIN, "-m", "connmark", "--mark", f"{MARK:#x}/{MARK_MASK:#x}", "-j", "ACCEPT")
_SWITCHED: Rule = tuple(
    f"{_USER_CHAIN} -i {BRIDGE_PREFIX}+ -o {BRIDGE_PREFIX}+ -m conntrack --ctstate UNTRACKED -j ACCEPT".split()
)
_TO_USER_CHAIN: Rule = ("FORWARD", "-j", _USER_CHAIN)
"""The engine's own rule. If another program deletes it, the engine restores it only when it creates a network."""
_REDIRECTED: Rule = tuple(f"INPUT -p tcp --dport {HTTP_PORT} -m conntrack --ctstate DNAT -j ACCEPT".split())
_DNS_QUERIES: tuple[Rule, ...] = tuple(
    tuple(f"INPUT -i {BRIDGE_PREFIX}+ -p {protocol} --dport {DNS_PORT} -j ACCEPT".split())
    for protocol in ("udp", "tcp")
)
_IPTABLES = ("iptables", "--wait", "5")


async def wait_for_in_flight_packets() -> None:
    """Wait until every packet that entered the network stack before the call has left it or is tracked."""
    if not await asyncio.to_thread(_membarrier):
        await asyncio.sleep(_FALLBACK_S)


def _membarrier() -> bool:
    number = _MEMBARRIER_NUMBERS.get(platform.machine())
    # With one CPU the kernel skips the wait, although a preempted sender may still be inside the old rules.
    if number is None or os.cpu_count() == 1:
        return False
    result: int = ctypes.CDLL(None).syscall(number, _MEMBARRIER_CMD_GLOBAL, 0, 0)
    return result == 0


class Ingress(RuleTable):
    """The table `ip swarm` of this network namespace, and the rules that let its traffic pass the firewall."""

    def __init__(self) -> None:
        super().__init__("swarm")
        self._has_http = False
        self._facts = NodeFacts()
        self.fallbacks: dict[Feature, str] = {}
        """The kernel features that the rules do without, each with the consequence."""

    async def apply(self, script_for: Callable[[NodeFacts], str], *, has_http: bool) -> bool:
        """Apply the script to every connection that starts after this call, and return whether the rules changed.

        `has_http` is whether haproxy serves any port. Raises `OSError`. The change is one transaction: no connection
        sees a mixture of old and new rules. If it fails, the old rules stay.
        """
        if self._loaded is None or (has_http and not self._has_http):
            await _add_firewall_rules(http=has_http)
            self._has_http = has_http
        try:
            return await self._load_without(self.fallbacks, script_for)
        except CommandFailed:
            # Probing only now costs a complete kernel nothing.
            missing = await find_missing((NUMGEN, FIB))
            if missing == self.fallbacks:
                raise
            return await self._load_without(missing, script_for)

    async def _load_without(self, missing: dict[Feature, str], script_for: Callable[[NodeFacts], str]) -> bool:
        facts = await asyncio.to_thread(_observe, missing)
        has_changed = await self.load(script_for(facts))
        self._facts = facts
        self.fallbacks = missing
        return has_changed

    async def has_current_addresses(self) -> bool:
        """Whether the node still has the addresses that the rules name. Raises `OSError`."""
        return self._facts == await asyncio.to_thread(_observe, self.fallbacks)

    async def _settle(self) -> None:
        await wait_for_in_flight_packets()

    async def passes_firewall(self) -> bool:
        """Whether the machine's firewall still lets balanced connections pass. Raises `OSError`."""
        return all([await _succeeds("--check", *rule) for rule in _rules(http=self._has_http)])

    async def remove(self) -> None:
        """Remove the rules. Idempotent. Raises `OSError`."""
        await super().remove()
        await _remove_firewall_rules()


def _observe(missing: Collection[Feature]) -> NodeFacts:
    bridges = {link.index: link for link in rtnetlink.links(rtnetlink.BRIDGE, BRIDGE_PREFIX)}
    macs = tuple((link.name, link.mac) for link in bridges.values())
    addresses = None
    if FIB in missing:
        # Loopback addresses have the host's scope.
        found = (entry for entry in rtnetlink.addresses() if entry.scope != rtnetlink.SCOPE_HOST)
        addresses = tuple(entry.address for entry in found if not is_virtual(entry, bridges))
    return NodeFacts(macs, NUMGEN not in missing, addresses)


async def _add_firewall_rules(*, http: bool) -> None:
    """Add the missing firewall rules. Raises `OSError`."""
    for rule in _rules(http=http):
        if not await _succeeds("--check", *rule):
            # The engine may not have started yet. It keeps an existing chain.
            if rule is _FORWARDED and not await _succeeds("--list-rules", _USER_CHAIN):
                await run(*_IPTABLES, "--new-chain", _USER_CHAIN)
            await run(*_IPTABLES, "--insert", *rule)


async def uses_nftables() -> bool:
    """Whether `iptables` uses the nftables backend instead of the legacy one. Raises `OSError`."""
    return "nf_tables" in await run("iptables", "--version")


async def _remove_firewall_rules() -> None:
    """Remove the rules. Idempotent. Raises `OSError`."""
    for rule in (_FORWARDED, _SWITCHED, _REDIRECTED, *_DNS_QUERIES):
        while await _succeeds("--check", *rule):
            await run(*_IPTABLES, "--delete", *rule)


def _rules(*, http: bool) -> tuple[Rule, ...]:
    always = (_FORWARDED, _SWITCHED, _TO_USER_CHAIN, *_DNS_QUERIES)
    return (*always, _REDIRECTED) if http else always


async def _succeeds(*arguments: str) -> bool:
    try:
        await run(*_IPTABLES, *arguments)
    except CommandFailed:
        return False
    return True
