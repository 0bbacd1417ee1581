"""Rewriting of the engine's container responses to the cluster's view."""

from typing import Any

import pytest

from orchestrator.api.container_response_rules import bridged_networks, engine_filters, rewrite_container, rewrite_event

BRIDGE = "b" * 64
CLUSTER = "n" * 25
LABELS = {"com.docker.swarm.network.id": CLUSTER, "com.docker.swarm.network.name": "web"}
BRIDGED = bridged_networks(
    [
        {"Id": BRIDGE, "Name": f"swarm-{CLUSTER}", "Labels": LABELS, "IPAM": {"Config": [{"Gateway": "10.0.1.2"}]}},
        {"Id": "o" * 64, "Name": "own", "Labels": None},
    ]
)


def test_renamed_bridge_is_shown_with_its_cluster_network_name() -> None:
    container = {
        "HostConfig": {"NetworkMode": f"swarm-{CLUSTER}", "Memory": 1, "Mounts": [{"Source": "/own/x"}]},
        "NetworkSettings": {"Ports": {}, "Networks": {f"swarm-{CLUSTER}": {"NetworkID": BRIDGE}}},
    }
    assert rewrite_container(container, BRIDGED, ("/own",)) == {
        "HostConfig": {"NetworkMode": "web", "Memory": 1, "Mounts": []},
        "NetworkSettings": {"Ports": {}, "Networks": {"web": {"NetworkID": CLUSTER}}},
    }


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ((["10.0.1.2"], ["attempts:2"]), ([], [])),
        ((["10.0.1.2", "9.9.9.9"], ["rotate"]), (["9.9.9.9"], ["rotate"])),
        ((["9.9.9.9"], ["attempts:2"]), (["9.9.9.9"], ["attempts:2"])),
        ((None, None), (None, None)),
    ],
)
def test_cluster_dns_servers_are_hidden(given: tuple[Any, Any], shown: tuple[Any, Any]) -> None:
    """A client that recreates the container would otherwise resubmit the cluster's DNS servers, and pin them."""
    container = {"HostConfig": {"Dns": given[0], "DnsOptions": given[1]}}
    assert rewrite_container(container, BRIDGED, ()) == {"HostConfig": {"Dns": shown[0], "DnsOptions": shown[1]}}


def test_networks_with_the_same_name_are_both_kept() -> None:
    networks = {f"swarm-{CLUSTER}": {"NetworkID": BRIDGE}, "web": {"NetworkID": "o" * 64}, "none": None}
    shown = rewrite_container({"NetworkSettings": {"Networks": networks}}, BRIDGED, ())
    assert list(shown["NetworkSettings"]["Networks"]) == [f"swarm-{CLUSTER}", "web", "none"]


@pytest.mark.parametrize("container", [{}, {"NetworkSettings": None, "Mounts": None, "HostConfig": None}])
def test_absent_fields_stay_absent(container: dict[str, Any]) -> None:
    assert rewrite_container(container, BRIDGED, ("/own",)) == container


@pytest.mark.parametrize("filters", ["", "{", "[]", '{"network": 5}', '{"name": ["network"]}', '{"network": null}'])
def test_other_filters_are_left_to_the_engine(filters: str) -> None:
    assert engine_filters(filters, BRIDGED) == filters


def test_an_event_names_the_clusters_network() -> None:
    actor = {"ID": BRIDGE, "Attributes": {"container": "c", "name": "x", "type": "bridge"}}
    shown = rewrite_event({"Type": "network", "Action": "connect", "Actor": actor}, BRIDGED)
    assert shown["Actor"] == {"ID": CLUSTER, "Attributes": {"container": "c", "name": "web", "type": "overlay"}}
    other = {"Type": "network", "Actor": {"ID": "o" * 64}}
    assert rewrite_event(other, BRIDGED) == other
