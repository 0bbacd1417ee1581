"""Gives each user class its host: that of the test, of Locust's options or of the class, in this order."""

from __future__ import annotations

import os
import socket
import ssl
import urllib.request

from locust import FastHttpUser, HttpUser, User
from locust.env import Environment

from swarm_loadgen.config import UserLocustfile
from swarm_loadgen.user_file.nodes import Nodes
from swarm_loadgen.user_file.site import Address, Site, address_of

HTTP_USERS = (FastHttpUser, HttpUser)
_HANDSHAKE_SECONDS = 2.0
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "UNEXPECTED_EOF_WHILE_READING")


def assign_hosts(environment: Environment, load: UserLocustfile, nodes: Nodes) -> Site:
    """Set the hosts, and return the site that they name."""

    def site_of(urls: list[str]) -> Site:
        return Site(set(filter(None, map(address_of, urls))), nodes.first, load.ports)

    classes = environment.user_classes
    named = [_host_of(user_class, load.url or environment.host, load, nodes) for user_class in classes]
    usable = {
        url: load.url or _with_served_scheme(url, site_of(named), load, nodes) for url in set(named) - {load.host}
    }
    urls = [usable.get(url, url) for url in named]
    for user_class, url in zip(classes, urls, strict=True):
        user_class.host = url
    # Listeners read the common host. Locust would assign it to every class.
    environment.host = urls[0] if len(set(urls)) == 1 else None
    assert environment.parsed_options is not None
    environment.parsed_options.host = environment.host
    site = site_of(urls)
    _bypass_proxies(site)
    return site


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


def _with_served_scheme(url: str, site: Site, load: UserLocustfile, nodes: Nodes) -> str:
    """A file may name its production site, whose TLS ends at a load balancer that the test lacks."""
    scheme, _, rest = url.partition("://")
    address = address_of(url)
    port = site.published_port(address) if address else None
    if address is None or port is None or scheme not in ("http", "https"):
        return url
    if load.host.startswith("https:") and port == nodes.first[1]:
        return f"https://{rest}"
    if scheme == "https" and _lacks_tls(nodes.next(port), address[0]):
        return f"http://{rest}"
    return url


def _lacks_tls(address: Address, name: str) -> bool:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        connection = socket.create_connection(address, _HANDSHAKE_SECONDS)
    except OSError:
        return False  # The first requests report this.
    with connection:
        try:
            context.wrap_socket(connection, server_hostname=name).close()
        except ssl.SSLError as error:
            return error.reason in _NOT_TLS
        except OSError:
            return True  # An HTTP server waits for the end of a request line, or resets the connection.
    return False


def _bypass_proxies(site: Site) -> None:
    """An HTTP proxy of this machine would resolve the site's name itself."""
    proxies = urllib.request.getproxies()
    if proxies and proxies.get("no") != "*":
        names = [proxies.get("no"), *(name for name, _ in site.hosts if name != site.target[0])]
        os.environ["no_proxy"] = ",".join(filter(None, names))
