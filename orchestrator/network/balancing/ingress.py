"""The routing mesh of this node: loads the rules from `ingress_rules`, and lets their traffic pass the firewall.

For that, the machine's own firewall gets rules for four kinds of packets, made with `iptables` like the engine's:

* Forwarded to a task: the engine drops what is not its own. It runs the chain `DOCKER-USER` first, and never changes
  it.
* Switched between tasks: the firewall sees these, too, if the machine filters bridged traffic (`switching_rules`).
* Redirected to haproxy, if the node has a port of the HTTP ingress: a firewall that uses an allowlist does not know the
  port where haproxy listens. Ports of the mesh, and of the engine, bypass that list too.
* From tasks to the node's DNS server: such a firewall would block their queries. The engine's own server is inside each
  container. The table `swarm_names` controls who may query ours.
"""

import asyncio
import ctypes
import os
import platform

from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.http.settings_rules import PORT as HTTP_PORT
from orchestrator.network.names.forwarding import DNS_PORT
from orchestrator.network.nftables import RuleTable
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX

# Waits until no packet in the network stack can have seen the old rules.
#
# Netfilter hands a packet from the balancing rule to the tracking table within one RCU read section. So after an RCU
# grace period each such packet has either been entered there or dropped. `membarrier(2)` waits for exactly that: its
# global command is a `synchronize_rcu()` (kernel/sched/membarrier.c); some 10 ms on an idle machine.

_SYSTEM_CALLS = {"x86_64": 324, "aarch64": 283, "riscv64": 283, "armv7l": 389, "ppc64le": 365, "s390x": 356}
"""The system call number of `membarrier` by machine. The C library has no function for it."""
_MEMBARRIER_CMD_GLOBAL = 1

_FALLBACK_S = 0.1
"""The wait without `membarrier`: packets take microseconds, and a stalled processor adds milliseconds."""

Rule = tuple[str, ...]
"""The chain, and what follows it on `iptables`' command line."""

_USER_CHAIN = "DOCKER-USER"
_FORWARDED: Rule = (_USER_CHAIN, "-m", "connmark", "--mark", f"{MARK:#x}/{MARK_MASK:#x}", "-j", "ACCEPT")
_SWITCHED: Rule = tuple(
    f"{_USER_CHAIN} -i {BRIDGE_PREFIX}+ -o {BRIDGE_PREFIX}+ -m conntrack --ctstate UNTRACKED -j ACCEPT".split()
)
_TO_USER_CHAIN: Rule = ("FORWARD", "-j", _USER_CHAIN)
"""The engine's own rule. If others have thrown it away, the engine makes it again only with its next network."""
_REDIRECTED: Rule = tuple(f"INPUT -p tcp --dport {HTTP_PORT} -m conntrack --ctstate DNAT -j ACCEPT".split())
_ASKED: tuple[Rule, ...] = tuple(
    tuple(f"INPUT -i {BRIDGE_PREFIX}+ -p {protocol} --dport {DNS_PORT} -j ACCEPT".split())
    for protocol in ("udp", "tcp")
)
_IPTABLES = ("iptables", "--wait", "5")


async def wait_for_packets_under_way() -> None:
    """Return when every packet that entered the network stack before the call has left it or is in its tables."""
    if not await asyncio.to_thread(_membarrier):
        await asyncio.sleep(_FALLBACK_S)


def _membarrier() -> bool:
    number = _SYSTEM_CALLS.get(platform.machine())
    # With one processor the kernel skips the wait: nothing runs beside us, but a preempted sender may.
    if number is None or os.cpu_count() == 1:
        return False
    result: int = ctypes.CDLL(None).syscall(number, _MEMBARRIER_CMD_GLOBAL, 0, 0)
    return result == 0


class Ingress(RuleTable):
    """The tables `swarm` of this network namespace, and the rules that let their traffic pass the firewall."""

    def __init__(self) -> None:
        super().__init__("swarm", ("ip", "bridge"))
        self._has_http = False

    async def apply(self, script: str, *, has_http: bool) -> bool:
        """Balance every connection that begins after this returns by these rules. Returns whether they are new.

        `has_http`: whether haproxy takes any port. Raises `OSError`. It is one transaction: no connection sees a
        mixture of old and new rules. If it fails, the old rules stay.
        """
        if self._loaded is None or (has_http and not self._has_http):
            await _admit(http=has_http)
            self._has_http = has_http
        return await self.load(script)

    async def _settle(self) -> None:
        await wait_for_packets_under_way()

    async def passes_firewall(self) -> bool:
        """Whether the machine's firewall still lets balanced connections pass. Raises `OSError`."""
        return await _admits(http=self._has_http)

    async def remove(self) -> None:
        """Remove the rules. Idempotent. Raises `OSError`."""
        await super().remove()
        await _remove_from_firewall()


async def _admit(*, http: bool) -> None:
    """Add the rules that are missing. Raises `OSError`."""
    for rule in _rules(http=http):
        if not await _succeeds("--check", *rule):
            # The engine may not have started yet: it keeps a chain that it finds.
            if rule is _FORWARDED and not await _succeeds("--list-rules", _USER_CHAIN):
                await run(*_IPTABLES, "--new-chain", _USER_CHAIN)
            await run(*_IPTABLES, "--insert", *rule)


async def _admits(*, http: bool) -> bool:
    """Whether no rule is missing. Raises `OSError`."""
    return all([await _succeeds("--check", *rule) for rule in _rules(http=http)])


async def uses_nftables() -> bool:
    """Whether these rules are nftables rules, too, and not in tables of their own. Raises `OSError`."""
    return "nf_tables" in await run("iptables", "--version")


async def _remove_from_firewall() -> None:
    """Remove the rules. Idempotent. Raises `OSError`."""
    for rule in (_FORWARDED, _SWITCHED, _REDIRECTED, *_ASKED):
        while await _succeeds("--check", *rule):
            await run(*_IPTABLES, "--delete", *rule)


def _rules(*, http: bool) -> tuple[Rule, ...]:
    always = (_FORWARDED, _SWITCHED, _TO_USER_CHAIN, *_ASKED)
    return (*always, _REDIRECTED) if http else always


async def _succeeds(*arguments: str) -> bool:
    try:
        await run(*_IPTABLES, *arguments)
    except CommandFailed:
        return False
    return True
