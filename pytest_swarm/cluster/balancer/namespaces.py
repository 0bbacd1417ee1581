"""Applies a network's endpoints in the namespace that Docker has created for its balancer."""

from __future__ import annotations

import errno
import random
import subprocess
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.cluster.balancer import kernel
from pytest_swarm.cluster.balancer.endpoints import Endpoint
from pytest_swarm.cluster.balancer.rules import GATEWAY_BRIDGE, balancing_script, publishing_script

FOLDER = Path("/var/run/docker/netns")
INGRESS = "ingress_sbox"
_OVERLAY = "eth0"
_GATEWAY = "eth1"
_FORWARDING = {"ip_forward": 1, "conf/all/send_redirects": 0, f"conf/{_OVERLAY}/send_redirects": 0}
_ACCEPT_TRANSLATED = ("DOCKER-USER", "-m", "conntrack", "--ctstate", "DNAT", "-j", "ACCEPT")
_NUMGEN_PROBE = "table ip probe {\nchain probe {\ntype filter hook input priority 0;\nnumgen inc mod 2 == 0\n}\n}\n"
_COMMAND_SECONDS = 30.0
# While Docker creates or removes a namespace, it lacks its file, its mount, an interface or an address.
_NOT_SET_UP = (errno.ENOENT, errno.EINVAL, errno.ENODEV, errno.EADDRNOTAVAIL)


def namespace_of(network: str, endpoints: Sequence[Endpoint]) -> str:
    """Return the name of the namespace that balances these endpoints of the network."""
    is_ingress = any(endpoint.ports for endpoint in endpoints)
    return INGRESS if is_ingress else f"lb_{network[:9]}"


class Namespaces:
    """The balancers of one node. Methods raise OSError, and then can be repeated."""

    def __init__(self, nftables: kernel.Nftables) -> None:
        self._nftables = nftables
        self._has_numgen = _succeeds(["nft", "--check", "--file", "-"], _NUMGEN_PROBE)
        self._applied: dict[tuple[str, int], Sequence[Endpoint]] = {}
        self._publishing = ""
        self._deletions: list[subprocess.Popen[bytes]] = []

    def apply(self, endpoints_by_namespace: dict[str, list[Endpoint]]) -> bool:
        """Make each namespace balance exactly its endpoints. Return False if Docker has yet to set one of them up."""
        present = _present()
        self._applied = {key: endpoints for key, endpoints in self._applied.items() if key in present}
        self._deletions = [process for process in self._deletions if process.poll() is None]
        waiting = set(endpoints_by_namespace)
        for key in present:
            name, _ = key
            endpoints = endpoints_by_namespace.get(name, [])
            try:
                if endpoints != self._applied.get(key):
                    self._apply(name, endpoints, self._applied.get(key))
            except OSError as error:
                if error.errno not in _NOT_SET_UP:
                    raise
            else:
                self._applied[key] = endpoints
                waiting.discard(name)
        return not waiting

    def _apply(self, name: str, endpoints: Sequence[Endpoint], before: Sequence[Endpoint] | None) -> None:
        with kernel.inside(FOLDER / name):
            own = {"127.0.0.1", kernel.primary_address(_OVERLAY)}
            if name == INGRESS:
                gateway = kernel.primary_address(_GATEWAY)
                own.add(gateway)
            for option, value in _FORWARDING.items():
                kernel.set_option(option, value)
            # New rules restart the round-robin, whereas IPVS continues it. A fixed start would give the new task, which
            # has the highest address, its first connection last, and hide the losses of its start.
            first = random.getrandbits(16)
            self._nftables.load(balancing_script(endpoints, has_numgen=self._has_numgen, first=first))
            _set_virtual_ips(kernel.local_addresses() - own, {endpoint.virtual_ip for endpoint in endpoints})
            removed = {endpoint.address for endpoint in before or ()} - {endpoint.address for endpoint in endpoints}
            for address in removed:
                self._forget_connections(address)
        if name == INGRESS:
            self._publish(publishing_script(endpoints, kernel.local_addresses(), gateway))
            if before is None:
                _allow_published_ports()

    def _publish(self, script: str) -> None:
        if script != self._publishing:
            self._nftables.load(script)
            self._publishing = script

    def _forget_connections(self, address: str) -> None:
        """Delete the connections to a removed task, as IPVS does with Docker's setting expire_nodest_conn."""
        command = ["conntrack", "--delete", "--reply-src", address]
        self._deletions.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))


def _present() -> list[tuple[str, int]]:
    """Return each namespace's name and creation time. A restarted engine creates new ones with the old names."""
    paths = [*FOLDER.glob(INGRESS), *FOLDER.glob("lb_*")]
    return [(path.name, path.stat().st_ctime_ns) for path in paths]


def _set_virtual_ips(current: set[str], wanted: set[str]) -> None:
    for address in wanted - current:
        kernel.add_address(_OVERLAY, address)
    for address in current - wanted:
        kernel.remove_address(_OVERLAY, address)


def _allow_published_ports() -> None:
    """Let the node forward translated connections, also from its loopback. The engine's firewall would drop them."""
    kernel.set_option(f"conf/{GATEWAY_BRIDGE}/route_localnet", 1)
    is_allowed = _succeeds(["iptables", "--wait", "--check", *_ACCEPT_TRANSLATED])
    if not is_allowed and not _succeeds(["iptables", "--wait", "--insert", *_ACCEPT_TRANSLATED]):
        raise OSError("iptables rejected the rule for published ports")


def _succeeds(command: Sequence[str], text: str = "") -> bool:
    result = subprocess.run(command, input=text.encode(), capture_output=True, timeout=_COMMAND_SECONDS, check=False)
    return result.returncode == 0
