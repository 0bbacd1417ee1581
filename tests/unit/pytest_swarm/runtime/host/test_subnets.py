"""The subnets of clusters, and the allocation of their addresses."""

from __future__ import annotations

import ipaddress

import pytest

from pytest_swarm.runtime.host.subnets import (
    SUBNETS,
    dynamic_range,
    free_subnets,
    gateway_of,
    ipv4_pool,
    node_address,
    parse_routes,
)


def test_a_subnet_that_is_taken_is_skipped() -> None:
    taken = [ipaddress.IPv4Network("198.18.4.0/22")]
    assert str(next(free_subnets(taken, 4))) == "198.18.8.0/24"
    assert str(next(free_subnets([], SUBNETS))) == "198.18.0.0/24"
    assert list(free_subnets([ipaddress.IPv4Network("198.18.0.0/15")], 0)) == []


def test_a_node_has_a_reserved_address() -> None:
    subnet = ipaddress.IPv4Network("198.18.8.0/24")
    fixed = [node_address(subnet, number) for number in (1, 2, 126)]

    assert gateway_of(subnet) == "198.18.8.1"
    assert fixed == ["198.18.8.2", "198.18.8.3", "198.18.8.127"]
    assert not any(ipaddress.IPv4Address(address) in dynamic_range(subnet) for address in fixed)
    with pytest.raises(ValueError, match="no room for a node 127"):
        node_address(subnet, 127)


def test_routes_are_read_without_the_default_one_and_a_vpns_half_of_it() -> None:
    table = (
        "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
        "eth0\t00000000\t0100A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
        "tun0\t00000080\t0100080A\t0003\t0\t0\t0\t00000080\t0\t0\t0\n"
        "eth0\t0000A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
    )
    assert parse_routes(table) == [ipaddress.IPv4Network("192.168.0.0/24")]


def test_a_dual_stack_network_is_used_over_ipv4() -> None:
    pools = [{"Subnet": "fd12:3456:789a::/64"}, {"Subnet": "198.18.8.0/24"}]

    assert ipv4_pool({"IPAM": {"Config": pools}}) == pools[1]
