"""The individual checks of `swarmd check`. tests/cluster/orchestrator/hosts runs the whole command on real machines."""

import socket
from pathlib import Path

import pytest

from orchestrator.admin import check
from orchestrator.admin.check import MISSING, NOTE, OK, Finding
from orchestrator.network.commands import run
from orchestrator.network.kernel_features import Feature


@pytest.mark.integration
def test_a_missing_kernel_feature_fails_unless_it_has_a_fallback(monkeypatch: pytest.MonkeyPatch) -> None:
    features = (
        Feature("veth", "VETH", lambda: run("true")),
        Feature("vxlan", "VXLAN", lambda: run("false")),
        Feature("numgen", "NFT_NUMGEN", lambda: run("false"), "balancing is random"),
    )
    monkeypatch.setattr(check, "FEATURES", features)

    present, required, optional = check._kernel()

    assert (present.status, required.status, optional.status) == (OK, MISSING, NOTE)
    assert required.message.startswith("the kernel lacks vxlan (CONFIG_VXLAN): load its module")
    assert optional.message == "the kernel lacks numgen (CONFIG_NFT_NUMGEN), so balancing is random"


def test_finding_line_format() -> None:
    assert Finding(MISSING, "engine", "start it").line == "MISSING  engine     start it"
    assert Finding(MISSING, "engine", "").has_failed
    assert not Finding(NOTE, "engine", "").has_failed


@pytest.mark.integration
def test_port_in_use_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        monkeypatch.setattr(check, "PORTS", ((port, "udp"),))
        (finding,) = check._ports()
    assert (finding.status, finding.message) == (
        MISSING,
        f"{port}/udp must be free: another program is using it (ss -lnp)",
    )
    (finding,) = check._ports()
    assert finding.status == OK


def test_subnet_that_covers_the_address_pool_is_reported_with_a_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(check, "host_subnets", lambda: {"10.0.0.0/8": "eth1"})
    (finding,) = check._networks()
    assert finding.has_failed
    assert "eth1 is on 10.0.0.0/8" in finding.message
    assert "--default-addr-pool" in finding.message


@pytest.mark.integration
def test_unreachable_manager_is_reported() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        (finding,) = check._manager(f"127.0.0.1:{port}")
    assert finding.has_failed
    assert f"127.0.0.1 cannot be reached: it must be a manager, with {port}/tcp open" in finding.message


@pytest.mark.parametrize("given", ["http://127.0.0.1", "127.0.0.1:here", "127.0.0.1:99999", ":2377"])
def test_invalid_address_is_reported(given: str) -> None:
    (finding,) = check._manager(given)
    assert finding.has_failed
    assert finding.message == f"{given} is not a valid address: use one such as 192.168.7.1"


def test_an_engine_in_a_swarm_of_its_own_is_refused() -> None:
    finding = check.engine_finding({"Swarm": {"LocalNodeState": "active"}})
    assert finding.message == "this machine is in a Docker swarm: run docker swarm leave"
    finding = check.engine_finding({})
    assert finding.message == "Docker Engine is not responding: run systemctl start docker"


def test_an_engine_with_the_nftables_backend_gets_a_note(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(check.units, "are_installed", lambda: True)

    assert check.engine_finding({"FirewallBackend": {"Driver": "nftables"}}).status == check.NOTE
    assert check.engine_finding({"FirewallBackend": {"Driver": "iptables"}}).status == check.OK


def test_nearly_full_disk_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(check, "MIN_FREE_BYTES", 1 << 62)
    (finding,) = check._disk(check.Config(state_directory=tmp_path / "swarm"))
    assert finding.has_failed
    assert "MiB are free for" in finding.message
