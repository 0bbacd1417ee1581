"""Gives each user class its host: that of the test, of Locust's options or of the class, in this order."""

from __future__ import annotations

import os
import urllib.request
from collections.abc import Iterable

from locust import FastHttpUser, HttpUser, User
from locust.env import Environment

from swarm_loadgen.config import UserLocustfile
from swarm_loadgen.user_file.nodes import Nodes
from swarm_loadgen.user_file.site import Address, Site, address_of

HTTP_USERS = (FastHttpUser, HttpUser)


def assign_hosts(environment: Environment, load: UserLocustfile, nodes: Nodes) -> Site:
    """Set the hosts, and return the site that they name."""
    classes = environment.user_classes
    original = [environment.host, *(user_class.host for user_class in classes if issubclass(user_class, HTTP_USERS))]

    def site_of(urls: list[str]) -> Site:
        return Site(_addresses_of(urls), nodes.first, load.ports, _addresses_of(original))

    named = [_host_of(user_class, load.url or environment.host, load, nodes) for user_class in classes]
    urls = named if load.url else [_with_served_scheme(url, site_of(named), load) for url in named]
    for user_class, url in zip(classes, urls, strict=True):
        user_class.host = url
    # Listeners read the common host. Locust would assign it to every class.
    environment.host = urls[0] if len(set(urls)) == 1 else None
    assert environment.parsed_options is not None
    environment.parsed_options.host = environment.host
    site = site_of(urls)
    _bypass_proxies(site)
    return site


def _addresses_of(urls: Iterable[object]) -> set[Address]:
    return set(filter(None, (address_of(url) for url in urls if isinstance(url, str))))


def _host_of(user_class: type[User], common: str | None, load: UserLocustfile, nodes: Nodes) -> str:
    is_http = issubclass(user_class, HTTP_USERS)
    if not is_http and not load.ports.is_isolated:
        # A client in C would resolve the site's name itself, and might reach production.
        return load.host
    scheme = load.host.partition("://")[0]
    url = common or user_class.host
    if not isinstance(url, str) or address_of(url) is None:
        # Development settings, such as Django's, often allow only this name.
        return f"{scheme}://localhost:{nodes.first[1]}" if load.ports.is_isolated else load.host
    return f"{scheme}://{url}" if is_http and "://" not in url else url


def _with_served_scheme(url: str, site: Site, load: UserLocustfile) -> str:
    """A host's scheme belongs to its port. In production, TLS may end at a load balancer that the test lacks."""
    scheme, _, rest = url.partition("://")
    address = address_of(url)
    port = site.target[1]
    if address is None or scheme not in ("http", "https") or site.published_port(address) != port:
        return url
    of_test = load.host.partition("://")[0]
    return f"{of_test}://{rest}" if address[1] != port or of_test == "https" else url


def _bypass_proxies(site: Site) -> None:
    """An HTTP proxy of this machine would resolve the site's name itself."""
    proxies = urllib.request.getproxies()
    if proxies and proxies.get("no") != "*":
        names = [proxies.get("no"), *(name for name, _ in (*site.hosts, *site.replaced) if name != site.target[0])]
        os.environ["no_proxy"] = ",".join(filter(None, names))
