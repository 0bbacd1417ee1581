"""The choice of listen, advertise and data path addresses, and the errors for invalid ones."""

import pytest

from orchestrator.model.errors import InvalidArgument
from orchestrator.network.rtnetlink import Address, Link
from orchestrator.node.addresses import (
    advertised,
    check_listen_address,
    data_path_address,
    with_interface_names,
    without_container_networks,
)

KNOWN = [("lo", "127.0.0.1"), ("eth0", "10.0.0.5")]


@pytest.mark.parametrize("wanted", ["0.0.0.0", "0.0.0.0:2377", "10.0.0.5", "eth0", "eth0:2377"])
def test_valid_listen_address(wanted: str) -> None:
    check_listen_address(wanted, KNOWN)


@pytest.mark.parametrize("wanted", ["nonsense", "nonsense::1", "eth1:2377", "0.0.0.0:99999", "eth0:x", ":2377"])
def test_invalid_listen_address(wanted: str) -> None:
    with pytest.raises(InvalidArgument, match=r"^listen address must be an IP address or network interface"):
        check_listen_address(wanted, KNOWN)


@pytest.mark.parametrize("wanted", ["", "eth0", "10.0.0.5:2377"])
def test_the_advertised_address(wanted: str) -> None:
    assert advertised(wanted, KNOWN) == "10.0.0.5"


@pytest.mark.parametrize("wanted", ["nonsense", "0.0.0.0", "0.0.0.0:2377"])
def test_invalid_advertise_address(wanted: str) -> None:
    with pytest.raises(InvalidArgument, match=r"^advertise address must be a non-zero IP address"):
        advertised(wanted, KNOWN)


@pytest.mark.parametrize("wanted", ["eth0", "10.0.0.5"])
def test_the_data_path_may_have_an_address_of_its_own(wanted: str) -> None:
    assert data_path_address(wanted, KNOWN) == "10.0.0.5"


@pytest.mark.parametrize("wanted", ["nonsense", "0.0.0.0", "0.0.0.0:2000", "eth0:2000"])
def test_invalid_data_path_address(wanted: str) -> None:
    with pytest.raises(InvalidArgument, match=r"^data path address must be a non-zero IP address or network interface"):
        data_path_address(wanted, KNOWN)


def test_container_bridges_are_no_candidates_whatever_their_name() -> None:
    links = [
        Link("", "lo", 1, 0, True),
        Link("", "enp1s0", 2, 3, True),
        Link("bridge", "br0", 3, 0, True),
        Link("bridge", "docker0", 4, 0, True),
        Link("bridge", "sw-0123456789ab", 5, 0, True),
        Link("vxlan", "vx-0123456789ab", 6, 5, True),
        Link("veth", "veth1", 7, 5, True),
        Link("bridge", "backend", 8, 0, True),
        Link("veth", "veth2", 9, 8, True),
        Link("bridge", "virbr0", 10, 0, True),
        Link("tun", "vnet0", 11, 10, True),
    ]
    addresses = [Address(link.index, f"10.0.{link.index}.1", 24, 0) for link in links if link.kind == "bridge"]
    assert with_interface_names(without_container_networks(links), addresses) == [("br0", "10.0.3.1")]


def test_veth_of_a_containerized_node_is_a_candidate() -> None:
    links = [Link("", "lo", 1, 0, True), Link("veth", "eth0", 2, 0, True)]
    assert without_container_networks(links) == links


def test_ambiguous_choice_lists_the_addresses() -> None:
    with pytest.raises(InvalidArgument, match=r"multiple addresses .*\(10\.0\.0\.5, 10\.1\.0\.5\) - specify one"):
        advertised("", [*KNOWN, ("eth1", "10.1.0.5")])
