"""The kernel features that a node needs, each with a probe that changes nothing.

`swarmd check` lists them. Run as a program, this module prints the missing ones as JSON, for the plugin's preflight.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial

import msgspec

from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK
from orchestrator.network.balancing.segment_rules import QUEUE_RULE
from orchestrator.network.commands import run

Probe = Callable[[], Awaitable[object]]


class Feature(msgspec.Struct, frozen=True):
    name: str
    option: str
    """The option of the kernel's configuration, without `CONFIG_`."""
    probe: Probe
    fallback: str = ""
    """What happens without the feature; empty if it is required."""

    def explain_absence(self, error: str) -> str:
        lack = f"the kernel lacks {self.name} (CONFIG_{self.option})"
        if self.fallback:
            return f"{lack}, so {self.fallback}"
        return f"{lack}: load its module, or update the kernel (on Windows, run wsl --update): {error}"


def _isolated(command: str) -> Probe:
    return partial(run, "unshare", "--net", *command.split())


def _rule(rule: str, hook: str = "filter hook input", family: str = "ip") -> Probe:
    script = f"table {family} swarmd_check {{\nchain trial {{\ntype {hook} priority 0;\n{rule}\n}}\n}}\n"
    # With --check, the kernel validates the transaction, and then aborts it.
    return partial(run, "nft", "--check", "--file", "-", stdin=script)


NUMGEN = Feature(
    "numgen",
    "NFT_NUMGEN",
    _rule("numgen inc mod 2 == 0"),
    "swarmd sends each connection to a random task instead of round-robin",
)
FIB = Feature(
    "fib",
    "NFT_FIB_IPV4",
    _rule("fib daddr type local"),
    "swarmd publishes ports on a node's new address only after some seconds",
)
COMMON = (
    Feature("bridge", "BRIDGE", _isolated("ip link add trial type bridge")),
    Feature("veth", "VETH", _isolated("ip link add trial type veth")),
    Feature("vxlan", "VXLAN", _isolated("ip link add trial type vxlan id 1 dstport 4789")),
    Feature("nftables", "NF_TABLES_INET", _rule("accept", family="inet")),
    Feature("addrtype", "NETFILTER_XT_MATCH_ADDRTYPE", _isolated("iptables -A INPUT -m addrtype --dst-type LOCAL")),
    Feature("conntrack", "NETFILTER_XT_MATCH_CONNTRACK", _isolated("iptables -A INPUT -m conntrack --ctstate DNAT")),
    Feature("ct", "NFT_CT", _rule("ct state new ct mark set 1")),
    Feature("reject", "NFT_REJECT", _rule("tcp dport 1 reject with tcp reset")),
)
"""What the engine, overlay networks and the plugin's own rules need under either orchestrator."""
FEATURES = (
    *COMMON,
    Feature("connmark", "NETFILTER_XT_CONNMARK", _isolated("iptables -A INPUT -m connmark --mark 1")),
    Feature("ctnetlink", "NF_CT_NETLINK", partial(asyncio.to_thread, Conntrack().flows, MARK, MARK_MASK)),
    Feature("dnat", "NFT_NAT", _rule("tcp dport 1 jump {\ndnat to 127.0.0.1\n}", "nat hook output")),
    Feature("masquerade", "NFT_MASQ", _rule("masquerade", "nat hook postrouting")),
    Feature("netdev", "NF_TABLES_NETDEV", _rule("accept", "filter hook ingress devices = { lo }", "netdev")),
    NUMGEN,
    FIB,
    Feature(
        "NFQUEUE",
        "NETFILTER_XT_TARGET_NFQUEUE",
        _isolated(f"iptables -t mangle -A INPUT {QUEUE_RULE}"),
        "keep-alive connections that are never idle delay a task's stop until its drain timeout",
    ),
)


async def find_missing(features: Iterable[Feature]) -> dict[Feature, str]:
    """Map each feature whose probe fails to a line that explains the consequence or the remedy."""
    missing = {}
    for feature in features:
        try:
            await feature.probe()
        except FileNotFoundError as error:
            missing[feature] = f"{feature.name} cannot be tried: {error}"
        except OSError as error:
            missing[feature] = feature.explain_absence(error.strerror or "its probe timed out")
    return missing


def main(orchestrators: list[str]) -> None:
    missing = asyncio.run(find_missing(FEATURES if "orchestrator" in orchestrators else COMMON))
    errors = [line for feature, line in missing.items() if not feature.fallback]
    notes = [line for feature, line in missing.items() if feature.fallback]
    sys.stdout.buffer.write(msgspec.json.encode({"errors": errors, "notes": notes}) + b"\n")


if __name__ == "__main__":
    main(sys.argv[1:])
