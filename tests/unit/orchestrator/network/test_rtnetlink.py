"""Parsing rtnetlink dumps (captured on Linux 6.18; link messages keep only the attributes that are read)."""

import pytest

from orchestrator.network import rtnetlink
from orchestrator.network.rtnetlink import Address, Link, dynamic_neighbours, links, parse_address, tunnel_peers

TUNNEL = bytes.fromhex(
    "000001000300000043100100000000001400030076782d3031323334353637383961620008000a0002000000240012000a000100"
    "76786c616e00000014000200080001000110000006000f0012b50000"
)
BRIDGE = bytes.fromhex(
    "000001000200000002100100000000001400030073772d30313233343536373839616200100012000b0001006272696467650000"
)
VIRTUAL_ADDRESS = bytes.fromhex(
    "022080fe02000000080001000a000102080002000a0001021400030073772d303132333435363738396162000800080080000000"
    "14000600ffffffffffffffff60c8050060c80500"
)
PERMANENT_NEIGHBOUR = bytes.fromhex(
    "020000000200000080000001080001000a0001090a00020002420a00010900000800040000000000140003001200000012000000"
    "1200000000000000"
)
DYNAMIC_NEIGHBOUR = bytes.fromhex(
    "02000000020000004000000508000100e00000160a00020001005e00001600000800040000000000140003008117000011000000"
    "1100000000000000"
)
MULTICAST = bytes.fromhex("0700000002000000800002000a0002003333000000010000")
TUNNEL_PEER = bytes.fromhex(
    "0700000003000000c00002010a0002000000000000000000080001000a0900021400030000000000110000001200000000000000"
)


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The entries of the kernel's next dump."""
    entries: list[bytes] = []
    monkeypatch.setattr(rtnetlink, "consistent_dump", lambda protocol, request: entries)
    return entries


def test_tunnel_is_parsed_with_its_bridge_and_vni(kernel: list[bytes]) -> None:
    kernel += [TUNNEL, BRIDGE]

    assert links() == [
        Link("vxlan", "vx-0123456789ab", index=3, master=2, is_up=True, vni=4097, port=4789),
        Link("bridge", "sw-0123456789ab", index=2, master=0, is_up=False),
    ]


def test_links_are_filtered_even_if_the_kernel_ignores_the_kind(kernel: list[bytes]) -> None:
    kernel += [TUNNEL, BRIDGE]

    assert [link.index for link in links("bridge", "sw-")] == [2]
    assert links("bridge", "docker") == []


def test_an_address_is_read_with_its_scope() -> None:
    assert parse_address(VIRTUAL_ADDRESS) == Address(index=2, address="10.0.1.2", prefix_length=32, scope=254)


def test_permanent_neighbours_are_not_dynamic(kernel: list[bytes]) -> None:
    kernel += [PERMANENT_NEIGHBOUR, DYNAMIC_NEIGHBOUR]

    assert dynamic_neighbours() == [(2, "224.0.0.22")]


def test_tunnel_peers_are_the_default_fdb_entries(kernel: list[bytes]) -> None:
    kernel += [MULTICAST, TUNNEL_PEER]

    assert tunnel_peers() == {3: ["10.9.0.2"]}
