"""The sysctls that a node changes, with temporary files in place of /proc/sys/net."""

from pathlib import Path

import pytest

from orchestrator.network import sysctls
from orchestrator.network.sysctls import (
    has_node_sysctls,
    restore_node_sysctls,
    set_node_sysctls,
)

FILTERING = "bridge/bridge-nf-call-iptables"
ORIGINAL = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/send_redirects": "1",
    "netfilter/nf_conntrack_tcp_be_liberal": "0",
    "netfilter/nf_conntrack_tcp_timeout_time_wait": "90",
    FILTERING: "1",
}
"""The machine's original values. An administrator has set the 90 s."""


@pytest.fixture
def net(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(sysctls, "_NET", tmp_path / "net")
    monkeypatch.setattr(sysctls, "_ORIGINALS_FILE", tmp_path / "run" / "found.json")
    boot(tmp_path / "net")
    return tmp_path / "net"


def boot(net: Path) -> None:
    for name, value in ORIGINAL.items():
        (net / name).parent.mkdir(parents=True, exist_ok=True)
        (net / name).write_text(f"{value}\n")


def settings(net: Path) -> dict[str, str]:
    return {name: (net / name).read_text().strip() for name in ORIGINAL}


def test_original_values_are_restored(net: Path) -> None:
    set_node_sysctls()
    assert has_node_sysctls()
    assert settings(net)["netfilter/nf_conntrack_tcp_timeout_time_wait"] == "60"
    # A restart finds the values that `swarmd` itself has set.
    set_node_sysctls()
    restore_node_sysctls()
    assert settings(net) == ORIGINAL
    assert list((net.parent / "run").iterdir()) == []


def test_forwarding_stays_enabled_for_standalone_containers(net: Path) -> None:
    (net / "ipv4/ip_forward").write_text("0")
    set_node_sysctls()
    restore_node_sysctls()
    assert settings(net) == ORIGINAL


def test_externally_changed_value_is_preserved(net: Path) -> None:
    name = "netfilter/nf_conntrack_tcp_timeout_time_wait"
    set_node_sysctls()
    (net / name).write_text("30")
    set_node_sysctls()
    (net / "ipv4/conf/all/send_redirects").write_text("2")
    restore_node_sysctls()
    assert settings(net) == ORIGINAL | {name: "30", "ipv4/conf/all/send_redirects": "2"}


def test_reboot_discards_the_saved_values(net: Path) -> None:
    """After a reboot /run is empty, and the kernel has the original values."""
    set_node_sysctls()
    (net.parent / "run" / "found.json").unlink()
    boot(net)
    restore_node_sysctls()
    assert settings(net) == ORIGINAL


@pytest.mark.parametrize("original", ["0", "1"])
def test_bridge_filtering_is_left_unchanged(net: Path, original: str) -> None:
    (net / FILTERING).write_text(original)
    set_node_sysctls()
    assert has_node_sysctls()
    assert settings(net)[FILTERING] == original


def test_sysctl_of_an_unloaded_module_is_skipped(net: Path) -> None:
    set_node_sysctls()
    (net / "netfilter/nf_conntrack_tcp_be_liberal").unlink()
    restore_node_sysctls()
    assert (net / "ipv4/conf/all/send_redirects").read_text() == "1"
    assert not (net / "netfilter/nf_conntrack_tcp_be_liberal").exists()
