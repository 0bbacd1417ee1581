"""The network of a DNS watch."""

import pytest

from pytest_swarm.cluster.dns.networks import choose_network, names_by_key
from pytest_swarm.runtime.values import BadArgument

NETWORKS = {"k3id8": "shop_default", "x9f2a": "shop_backend", "backend7": "proxy"}


@pytest.mark.parametrize(
    ("given", "name"),
    [("backend", "shop_backend"), ("shop_backend", "shop_backend"), ("proxy", "proxy"), ("k3id8", "shop_default")],
)
def test_a_network_is_found_by_its_name_in_the_file_its_full_name_or_its_id(given: str, name: str) -> None:
    assert choose_network(given, "shop_web", NETWORKS, "shop") == name


def test_only_a_network_with_a_name_of_its_own_is_mapped_from_its_key() -> None:
    declared = {"default": None, "back": {"driver": "overlay"}, "front": {"name": "proxy", "external": True}}

    assert names_by_key(declared) == {"front": "proxy"}


def test_a_watch_may_use_a_network_that_the_service_is_not_on() -> None:
    assert choose_network("outside", "web", {}, others={"z81kq": "outside"}) == "outside"


def test_the_only_network_is_the_default() -> None:
    assert choose_network("", "web", {"k3id8": "backend"}) == "backend"


@pytest.mark.parametrize(
    ("given", "networks", "message"),
    [
        ("", NETWORKS, "is needed, because shop_web has several: proxy, backend, default"),
        ("{front}", NETWORKS, "must be one of the networks of shop_web (proxy, backend, default), not '{front}'"),
        ("", {}, "must be one of the networks of shop_web, which has none: deploy it with networks="),
    ],
)
def test_an_error_names_the_choices(given: str, networks: dict[str, str], message: str) -> None:
    with pytest.raises(BadArgument) as raised:
        choose_network(given, "shop_web", networks, "shop")

    assert str(raised.value) == f"network {message}"
