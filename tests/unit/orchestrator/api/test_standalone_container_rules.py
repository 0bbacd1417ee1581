"""DNS configuration for standalone containers."""

from typing import Any

import pytest

from orchestrator.api.standalone_container_rules import (
    ineffective_setting_warnings,
    mounts_resolv_conf,
    networks_joined,
    requested_networks,
    resolver_settings,
    with_dns_servers,
    with_network_names,
    with_resolv_conf,
)
from orchestrator.model.network import AttachedNetwork
from orchestrator.model.resolver_settings import ResolverSettings

ATT = AttachedNetwork("id1", "att", "10.0.1.0/24", 4097, "10.0.1.2", attachable=True)
PLAIN = AttachedNetwork("id2", "plain", "10.0.2.0/24", 4098, "10.0.2.2")


@pytest.mark.parametrize(
    ("body", "joined"),
    [
        ({"HostConfig": {"NetworkMode": "att"}}, (ATT,)),
        ({"HostConfig": {"NetworkMode": "id1"}}, (ATT,)),
        ({"HostConfig": {"NetworkMode": "bridge"}, "NetworkingConfig": {"EndpointsConfig": {"att": None}}}, (ATT,)),
        ({"HostConfig": {"NetworkMode": "plain"}}, ()),
        ({"HostConfig": {"NetworkMode": "default"}}, ()),
        ({"HostConfig": None, "NetworkingConfig": None}, ()),
        ({}, ()),
    ],
)
def test_attachable_networks_are_joined_by_name_or_id(
    body: dict[str, Any], joined: tuple[AttachedNetwork, ...]
) -> None:
    assert networks_joined(body, (ATT, PLAIN)) == joined


def test_requested_networks_are_renamed_for_the_engine() -> None:
    body = {
        "HostConfig": {"NetworkMode": "id1", "Dns": ["9.9.9.9"]},
        "NetworkingConfig": {"EndpointsConfig": {"id1": {"Aliases": ["x"]}, "mine": None}},
    }
    assert requested_networks(body) == ("id1", "mine")
    assert with_network_names(body, {"id1": "att"}) == {
        "HostConfig": {"NetworkMode": "att", "Dns": ["9.9.9.9"]},
        "NetworkingConfig": {"EndpointsConfig": {"att": {"Aliases": ["x"]}, "mine": None}},
    }
    for mode in ("", "default", "bridge", "host", "none", "container:c"):
        untouched: dict[str, Any] = {"HostConfig": {"NetworkMode": mode}}
        assert requested_networks(untouched) == ()
        assert with_network_names(untouched, {}) == untouched


@pytest.mark.parametrize(
    "host",
    [
        {"Binds": ["/mine:/etc/resolv.conf:ro"]},
        {"Mounts": [{"Type": "bind", "Source": "/mine", "Target": "/etc/resolv.conf"}]},
    ],
)
def test_user_mounted_resolv_conf_is_detected(host: dict[str, object]) -> None:
    assert mounts_resolv_conf({"HostConfig": host})
    assert not mounts_resolv_conf({"HostConfig": {"Binds": ["volume"], "Mounts": None}})


def test_our_servers_come_before_the_users() -> None:
    assert resolver_settings({}, (ATT,)) == ResolverSettings(("10.0.1.2",))
    host = {"Dns": ["9.9.9.9"], "DnsSearch": ["a.org", "b.org"], "DnsOptions": ["ndots:2"]}
    assert resolver_settings({"HostConfig": host}, (ATT,)) == ResolverSettings(
        ("10.0.1.2", "9.9.9.9"), ("a.org", "b.org"), ("ndots:2",)
    )


def test_embedded_resolver_forwards_to_the_cluster_dns_server() -> None:
    host: dict[str, Any] = {"Dns": ["9.9.9.9"], "DnsOptions": ["ndots:2"], "Memory": 5}
    assert with_dns_servers({"HostConfig": host}, (ATT,))["HostConfig"] == {
        "Dns": ["10.0.1.2", "9.9.9.9"],
        "DnsOptions": ["attempts:2"],
        "Memory": 5,
    }


def test_values_of_the_wrong_type_are_left_to_the_engine() -> None:
    host: dict[str, Any] = {"Binds": 1, "Mounts": "x", "Dns": {}, "DnsSearch": 2, "DnsOptions": True}
    assert not mounts_resolv_conf({"HostConfig": host})
    assert resolver_settings({"HostConfig": host}, (ATT,)) == ResolverSettings(("10.0.1.2",))
    assert with_resolv_conf({"HostConfig": host}, "/file") == {"HostConfig": host}
    assert with_dns_servers({"HostConfig": host}, (ATT,)) == {"HostConfig": host}


def test_nothing_else_of_the_request_changes() -> None:
    body: dict[str, Any] = {
        "Image": "x",
        "HostConfig": {"NetworkMode": "att", "Mounts": [{"Type": "tmpfs", "Target": "/t"}]},
    }
    changed = with_resolv_conf(body, "/node/file")
    assert changed["Image"] == "x"
    assert changed["HostConfig"]["Mounts"] == [
        {"Type": "tmpfs", "Target": "/t"},
        {"Type": "bind", "Source": "/node/file", "Target": "/etc/resolv.conf", "ReadOnly": True},
    ]
    assert body["HostConfig"]["Mounts"] == [{"Type": "tmpfs", "Target": "/t"}]


@pytest.mark.parametrize(
    ("endpoint", "host", "warning"),
    [
        ({"Aliases": ["db"]}, {}, "network-scoped aliases are not supported on network att"),
        ({}, {"Dns": ["192.0.2.7"]}, "DNS servers 192.0.2.7 are queried only if the DNS server of network att"),
        ({}, {"NetworkMode": "mine"}, "container names on network mine do not resolve"),
    ],
)
def test_ineffective_settings_produce_warnings(endpoint: dict[str, Any], host: dict[str, Any], warning: str) -> None:
    body = {"HostConfig": {"NetworkMode": "att", **host}, "NetworkingConfig": {"EndpointsConfig": {"att": endpoint}}}
    (found,) = ineffective_setting_warnings(body, [ATT])
    assert warning in found


def test_own_resolv_conf_produces_no_warnings() -> None:
    host = {"NetworkMode": "att", "Dns": ["192.0.2.7"], "Binds": ["/mine:/etc/resolv.conf"]}
    assert ineffective_setting_warnings({"HostConfig": host}, [ATT]) == []
