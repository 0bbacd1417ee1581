"""Which published port an address in a Locust file stands for."""

import pytest

from swarm_loadgen.config import PublishedPorts
from swarm_loadgen.user_file.site import Site, address_of


def site_of(hosts: str, **settings) -> Site:
    ports = PublishedPorts([80, 443], [8000, 5432], **{"is_isolated": True, **settings})
    return Site(set(map(address_of, hosts.split())), ("10.0.0.1", 80), ports)


@pytest.mark.parametrize(
    ("hosts", "url", "port"),
    [
        ("https://shop.example", "https://SHOP.example/a", 443),
        ("http://web:3000", "http://web:3000", 80),
        ("http://localhost:8000", "http://localhost:8000", 80),
        ("http://localhost:8000 http://localhost", "http://localhost:8000", 8000),
        ("http://shop.example", "https://www.shop.example", 443),
        ("http://shop.example", "127.0.0.1:5432", 5432),
        ("http://shop.example", "localhost:9999", None),
        ("http://shop.example", "http://workshop.example", None),
    ],
)
def test_an_address_leads_to_its_published_port(hosts: str, url: str, port: int | None) -> None:
    assert site_of(hosts).published_port(address_of(url)) == port


def test_the_port_of_the_test_overrides_that_of_the_host() -> None:
    assert site_of("https://shop.example", is_target_fixed=True).published_port(("shop.example", 443)) == 80


@pytest.mark.parametrize("url", ["https://shop.example", "http://www.shop.example", "http://old.example:81"])
def test_no_address_of_the_site_leads_to_the_real_one(url: str) -> None:
    site = Site({("shop.example", 80)}, ("10.0.0.1", 8080), PublishedPorts([8080]), {("old.example", 81)})

    assert site.published_port(address_of(url)) == 8080


def test_a_second_host_does_not_bypass_the_proxy() -> None:
    assert site_of("localhost:8000 localhost:5432", proxied=[8000]).published_port(("localhost", 8000)) == 80


def test_only_a_local_cluster_refuses_other_domains() -> None:
    local = site_of("https://shop.example")
    existing = site_of("https://shop.example", is_isolated=False)

    assert [local.is_outside(name) for name in ("cdn.example", "n1", "10.0.0.2")] == [True, False, False]
    assert not existing.is_outside("cdn.example")
    assert existing.published_port(("login.shop.example", 443)) is None


@pytest.mark.parametrize("text", ["", "TODO", "http://", "http://host:PORT"])
def test_a_placeholder_is_no_address(text: str) -> None:
    assert address_of(text) is None
