"""Validation of a network's subnet and addresses. `api/handlers/test_networks.py` covers the API responses."""

import pytest

from orchestrator.admission.network_admission import admit_network
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import Forbidden, InvalidArgument
from orchestrator.model.network import Network
from tests.support.builders import Scene, make_node

SUBNET = "10.7.0.0/24"


def admitted(**settings: object) -> Network:
    """Admit a network in a cluster whose only node has the address 10.9.0.1."""
    scene = Scene([make_node("n1")])
    requested = Network("", "webnet", **{"subnet": "", "vni": 0, **settings})  # type: ignore[arg-type]
    return admit_network(scene.state, Cluster("c"), requested, "w")


@pytest.mark.parametrize(
    ("subnet", "message"),
    [
        ("10.9.0.0/24", "node host-n1 has the address 10.9.0.1 and would become unreachable"),
        ("127.0.0.0/24", "127.0.0.0/8 is reserved for loopback"),
        ("0.0.0.0/8", "0.0.0.0/8 is reserved for this host"),
        ("224.0.0.0/24", "224.0.0.0/4 is reserved for multicast"),
        ("255.255.255.0/24", "240.0.0.0/4 is reserved for broadcast and future use"),
        ("0.0.0.0/0", "0.0.0.0/8 is reserved for this host"),
        ("10.7.0.0/30", "an overlay network needs at least a /29"),
    ],
)
def test_invalid_subnets(subnet: str, message: str) -> None:
    with pytest.raises(InvalidArgument, match=f"invalid subnet {subnet}: {message}"):
        admitted(subnet=subnet)


@pytest.mark.parametrize(
    "settings",
    [
        {"gateway": "10.7.0.0"},
        {"gateway": "10.7.0.255"},
        {"reserved_addresses": (("nas", "10.7.0.0"),)},
    ],
)
def test_network_and_broadcast_addresses_are_rejected(settings: dict[str, object]) -> None:
    with pytest.raises(InvalidArgument, match=r"it is the first or the last address of 10\.7\.0\.0/24"):
        admitted(subnet=SUBNET, **settings)


@pytest.mark.parametrize(
    "settings",
    [
        {"gateway": "10.7.0.9", "reserved_addresses": (("nas", "10.7.0.9"),)},
        {"reserved_addresses": (("nas", "10.7.0.9"), ("printer", "10.7.0.9"))},
    ],
)
def test_duplicate_reserved_address_is_rejected(settings: dict[str, object]) -> None:
    with pytest.raises(Forbidden, match=r"auxiliary address 10\.7\.0\.9: Address already in use"):
        admitted(subnet=SUBNET, **settings)


@pytest.mark.parametrize(
    "settings",
    [
        {"address_range": "10.7.0.0/31"},
        {"address_range": "10.7.0.255/32"},
        {"address_range": "10.7.0.8/32", "gateway": "10.7.0.8"},
        {"address_range": "10.7.0.8/31", "reserved_addresses": (("a", "10.7.0.8"), ("b", "10.7.0.9"))},
    ],
)
def test_range_without_a_free_address_is_rejected(settings: dict[str, object]) -> None:
    with pytest.raises(InvalidArgument, match="it has no address for tasks"):
        admitted(subnet=SUBNET, **settings)


def test_valid_ipam_settings_are_preserved() -> None:
    network = admitted(
        subnet=SUBNET, gateway="10.7.0.254", address_range="10.7.0.8/31", reserved_addresses=(("nas", "10.7.0.8"),)
    )
    assert (network.subnet, network.gateway, network.address_range) == (SUBNET, "10.7.0.254", "10.7.0.8/31")
    assert network.reserved_addresses == (("nas", "10.7.0.8"),)
