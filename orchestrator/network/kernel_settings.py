"""The kernel settings (`/proc/sys/net`) that the data plane needs, and why. Blocking.

The original values are saved, and restored when the node is removed.
"""

import json
from collections.abc import Mapping
from pathlib import Path

from orchestrator.durable_files import write_atomically

_NET = Path("/proc/sys/net")
_FOUND = Path("/run/swarm/kernel-settings.json")
"""The machine's own values, by name. A reboot empties /run, and brings them back."""

_FORWARDING = "ipv4/ip_forward"
_NODE_SETTINGS = {
    _FORWARDING: "1",
    # A packet outside the window that tracking expects would pass untranslated, and the node itself would then reset
    # the connection: an answer lost for a packet that was merely late. https://github.com/kubernetes/kubernetes/pull/74840
    "netfilter/nf_conntrack_tcp_be_liberal": "1",
    # As long as the sockets' own TIME_WAIT (60 s, include/net/tcp.h): longer only keeps masquerading's ports taken.
    "netfilter/nf_conntrack_tcp_timeout_time_wait": "60",
    # A task that asks for a virtual address is sent back over the bridge it came from. It must not be told of the
    # shorter way: it would send all that is for that address to the one task it was balanced to first.
    "ipv4/conf/all/send_redirects": "0",
}
_RETIRED_SETTINGS = {
    # This disables the firewall on all bridges, and with it Docker's `icc=false`. See `switching_rules`.
    "bridge/bridge-nf-call-iptables": "0",
}
"""What earlier versions set, and an upgraded node may still have."""
_BRIDGE_SETTINGS = {
    # Lets clients on the node's loopback reach tasks; the rules drop loopback addresses that come in from outside.
    "route_localnet": "1",
    "send_redirects": "0",
}


def set_node_settings() -> None:
    """Change the settings for the whole network namespace. Raises `OSError`."""
    found = {}
    for name, value in _NODE_SETTINGS.items():
        now = _read(_NET / name)
        # The engine needs forwarding, too, and may find it as it wants it: nobody may take it away again.
        if now != value and name != _FORWARDING:
            found[name] = now
    if found:
        _FOUND.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        # Before the change: whoever is ended in between still knows them.
        write_atomically(_FOUND, json.dumps(_found() | found).encode())
    for name, value in _NODE_SETTINGS.items():
        _write(_NET / name, value)


def restore_node_settings() -> None:
    """Give the machine its own values again, except where others have set new ones since. Raises `OSError`."""
    _restore(_NODE_SETTINGS | _RETIRED_SETTINGS, _found())
    _FOUND.unlink(missing_ok=True)


def restore_retired_settings() -> None:
    """Restore, once, the settings that only earlier versions changed. Raises `OSError`."""
    found = _found()
    remaining = {name: own for name, own in found.items() if name not in _RETIRED_SETTINGS}
    if remaining != found:
        _restore(_RETIRED_SETTINGS, found)
        write_atomically(_FOUND, json.dumps(remaining).encode())


def has_node_settings() -> bool:
    """Whether nobody has changed them since. Raises `OSError`."""
    return all(_read(_NET / name) == value for name, value in _NODE_SETTINGS.items())


def set_bridge_settings(bridge: str) -> None:
    """Change the settings for one of our bridges. Raises `OSError`."""
    for name, value in _BRIDGE_SETTINGS.items():
        _write(_NET / "ipv4" / "conf" / bridge / name, value)


def _restore(settings: Mapping[str, str], found: Mapping[str, str]) -> None:
    for name, value in settings.items():
        path = _NET / name
        if path.exists() and _read(path) == value:
            _write(path, found.get(name, value))


def _found() -> dict[str, str]:
    return dict(json.loads(_FOUND.read_bytes())) if _FOUND.exists() else {}


def _write(path: Path, value: str) -> None:
    if _read(path) != value:
        path.write_text(value)


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except FileNotFoundError as error:
        module = "the module nf_conntrack" if "netfilter" in path.parts else "support for it"
        raise OSError(error.errno, f"the kernel has no setting {path}: load {module}") from error
