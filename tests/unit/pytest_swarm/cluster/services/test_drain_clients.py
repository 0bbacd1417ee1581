"""The clients of an old task at 10.0.1.5. Its node has the address 10.0.1.1, and its service 10.0.1.2."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.services.drains import name_clients

OWNERS = {"10.0.1.7": "shop_proxy", "10.0.1.8": "shop_worker"}


def track(client: str, asked: str, endpoint: str) -> str:
    return (
        f"tcp      6 431999 ESTABLISHED src={client} dst={asked} sport=40000 dport=3000 "
        f"src={endpoint} dst=10.0.1.1 sport=3000 dport=40000 [ASSURED] mark=1392509189 use=1"
    )


@pytest.mark.parametrize(
    ("peer", "conntrack", "client"),
    [
        pytest.param("10.0.1.1", track("10.0.1.7", "10.0.1.2", "10.0.1.5"), "shop_proxy", id="virtual IP"),
        pytest.param("10.0.1.7", track("10.0.1.7", "10.0.1.5", "10.0.1.5"), "shop_proxy", id="direct"),
        pytest.param("10.0.1.1", track("198.18.0.9", "198.18.0.2", "10.0.1.5"), "", id="published port"),
        pytest.param("10.0.1.1", track("10.0.1.8", "10.0.1.2", "10.0.1.6"), "", id="client of another task"),
    ],
)
def test_each_connection_is_traced_to_its_service(peer: str, conntrack: str, client: str) -> None:
    assert name_clients([peer], conntrack, {"10.0.1.5"}, OWNERS) == [client]


def test_a_connection_that_closed_between_the_reads_is_no_other_client() -> None:
    conntrack = track("10.0.1.7", "10.0.1.2", "10.0.1.5")

    assert name_clients(["10.0.1.1", "10.0.1.1"], conntrack, {"10.0.1.5"}, OWNERS) == ["shop_proxy"]
