"""The kernel settings that a node changes, on files in place of /proc/sys/net."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from orchestrator.network import kernel_settings
from orchestrator.network.kernel_settings import (
    has_node_settings,
    restore_node_settings,
    restore_retired_settings,
    set_node_settings,
)

FILTERING = "bridge/bridge-nf-call-iptables"
OWN = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/send_redirects": "1",
    "netfilter/nf_conntrack_tcp_be_liberal": "0",
    "netfilter/nf_conntrack_tcp_timeout_time_wait": "90",
    FILTERING: "1",
}
"""The machine's own. An administrator has chosen the 90 s."""


@pytest.fixture
def net(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(kernel_settings, "_NET", tmp_path / "net")
    monkeypatch.setattr(kernel_settings, "_FOUND", tmp_path / "run" / "found.json")
    boot(tmp_path / "net")
    return tmp_path / "net"


def boot(net: Path) -> None:
    for name, value in OWN.items():
        (net / name).parent.mkdir(parents=True, exist_ok=True)
        (net / name).write_text(f"{value}\n")


def settings(net: Path) -> dict[str, str]:
    return {name: (net / name).read_text().strip() for name in OWN}


def test_the_machine_gets_back_what_it_had(net: Path) -> None:
    set_node_settings()
    assert has_node_settings()
    assert settings(net)["netfilter/nf_conntrack_tcp_timeout_time_wait"] == "60"
    # A new start finds what `swarmd` itself has set.
    set_node_settings()
    restore_node_settings()
    assert settings(net) == OWN
    assert list((net.parent / "run").iterdir()) == []


def test_forwarding_stays_on_for_the_engine_s_own_containers(net: Path) -> None:
    (net / "ipv4/ip_forward").write_text("0")
    set_node_settings()
    restore_node_settings()
    assert settings(net) == OWN


def test_a_value_that_was_set_meanwhile_is_the_machines_own(net: Path) -> None:
    name = "netfilter/nf_conntrack_tcp_timeout_time_wait"
    set_node_settings()
    (net / name).write_text("30")
    set_node_settings()
    (net / "ipv4/conf/all/send_redirects").write_text("2")
    restore_node_settings()
    assert settings(net) == OWN | {name: "30", "ipv4/conf/all/send_redirects": "2"}


def test_a_reboot_forgets_what_was_found_before(net: Path) -> None:
    """/run is empty then, and the kernel has the machine's values."""
    set_node_settings()
    (net.parent / "run" / "found.json").unlink()
    boot(net)
    restore_node_settings()
    assert settings(net) == OWN


@pytest.mark.parametrize("own", ["0", "1"])
def test_filtering_of_bridges_stays_as_the_machine_has_it(net: Path, own: str) -> None:
    (net / FILTERING).write_text(own)
    set_node_settings()
    restore_retired_settings()
    assert has_node_settings()
    assert settings(net)[FILTERING] == own


def run_earlier_version(net: Path) -> None:
    set_node_settings()
    record = net.parent / "run" / "found.json"
    record.write_text(json.dumps(json.loads(record.read_text()) | {FILTERING: "1"}))
    (net / FILTERING).write_text("0")


@pytest.mark.parametrize("restore", [restore_retired_settings, restore_node_settings])
def test_filtering_that_an_earlier_version_disabled_is_restored_once(net: Path, restore: Callable[[], None]) -> None:
    run_earlier_version(net)
    restore()
    assert settings(net)[FILTERING] == "1"
    (net / FILTERING).write_text("0")
    restore_node_settings()
    assert settings(net) == OWN | {FILTERING: "0"}


def test_a_setting_whose_module_is_gone_is_passed_over(net: Path) -> None:
    run_earlier_version(net)
    (net / "bridge/bridge-nf-call-iptables").unlink()
    restore_node_settings()
    assert (net / "ipv4/conf/all/send_redirects").read_text() == "1"
    assert not (net / "bridge/bridge-nf-call-iptables").exists()
