"""The sysctls (`/proc/sys/net`) that the data plane needs, and why. Blocking.

The original values are saved, and restored when the node is removed.
"""

import json
from pathlib import Path

from orchestrator.durable_files import write_atomically

_NET = Path("/proc/sys/net")
_ORIGINALS_FILE = Path("/run/swarm/kernel-settings.json")
"""The original values, by name. A reboot empties /run and also resets the sysctls."""

_FORWARDING = "ipv4/ip_forward"
_NODE_SYSCTLS = {
    _FORWARDING: "1",
    # A packet outside conntrack's TCP window would pass untranslated, and the node itself would then reset the
    # connection: a late packet would cost a response. https://github.com/kubernetes/kubernetes/pull/74840
    "netfilter/nf_conntrack_tcp_be_liberal": "1",
    # This matches the sockets' TIME_WAIT (60 s, include/net/tcp.h). A longer timeout only ties up masquerading ports.
    "netfilter/nf_conntrack_tcp_timeout_time_wait": "60",
    # A task's packets to a virtual IP are routed back over the same bridge. After an ICMP redirect, the task would
    # send all traffic for that address to the first backend that it was balanced to.
    "ipv4/conf/all/send_redirects": "0",
}
_BRIDGE_SYSCTLS = {
    # Lets clients on the node's loopback reach tasks; the rules drop loopback addresses that come in from outside.
    "route_localnet": "1",
    "send_redirects": "0",
    # The node's ARP requests reach other nodes, so their sender must be the gateway, never a virtual IP.
    "arp_announce": "2",
}


def set_node_sysctls() -> None:
    """Set the sysctls of the whole network namespace. Raises `OSError`."""
    originals = {}
    for name, value in _NODE_SYSCTLS.items():
        current = _read(_NET / name)
        # The engine needs forwarding too and may rely on finding it enabled, so it is never restored.
        if current != value and name != _FORWARDING:
            originals[name] = current
    if originals:
        _ORIGINALS_FILE.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        # Save the originals first, so that they survive a crash between the two steps.
        write_atomically(_ORIGINALS_FILE, json.dumps(_read_originals() | originals).encode())
    for name, value in _NODE_SYSCTLS.items():
        _write(_NET / name, value)


def restore_node_sysctls() -> None:
    """Restore the original values, except where another program has since changed them. Raises `OSError`."""
    originals = _read_originals()
    for name, value in _NODE_SYSCTLS.items():
        path = _NET / name
        if path.exists() and _read(path) == value:
            _write(path, originals.get(name, value))
    _ORIGINALS_FILE.unlink(missing_ok=True)


def has_node_sysctls() -> bool:
    """Whether the sysctls still have the required values. Raises `OSError`."""
    return all(_read(_NET / name) == value for name, value in _NODE_SYSCTLS.items())


def set_bridge_sysctls(bridge: str) -> None:
    """Set the sysctls of one cluster bridge. Raises `OSError`."""
    for name, value in _BRIDGE_SYSCTLS.items():
        _write(_NET / "ipv4" / "conf" / bridge / name, value)


def _read_originals() -> dict[str, str]:
    return dict(json.loads(_ORIGINALS_FILE.read_bytes())) if _ORIGINALS_FILE.exists() else {}


def _write(path: Path, value: str) -> None:
    if _read(path) != value:
        path.write_text(value)


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except FileNotFoundError as error:
        module = "the module nf_conntrack" if "netfilter" in path.parts else "support for it"
        raise OSError(error.errno, f"the kernel has no setting {path}: load {module}") from error
