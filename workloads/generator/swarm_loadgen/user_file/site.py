"""Decides which published port an address in a user's Locust file stands for. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Set
from urllib.parse import urlsplit

from swarm_loadgen.config import PublishedPorts

Address = tuple[str, int]
_LOCAL_NAMES = ("localhost", "127.0.0.1", "0.0.0.0", "::1", "host.docker.internal")


def address_of(url: str) -> Address | None:
    """Parse a URL or HOST:PORT. Return None for any other text, such as a placeholder."""
    try:
        parts = urlsplit(url if "://" in url else f"//{url}")
        port = parts.port
    except ValueError:
        return None
    if not parts.hostname or not (parts.scheme or port):
        return None
    return parts.hostname, port or (443 if parts.scheme in ("https", "wss") else 80)


@dataclasses.dataclass(frozen=True)
class Site:
    """`hosts` are the addresses of the user classes, and `target` is the entrance's port on a node."""

    hosts: Set[Address]
    target: Address
    ports: PublishedPorts
    replaced: Set[Address] = frozenset()
    """The hosts as the file names them, which its absolute URLs may still use."""

    def published_port(self, address: Address) -> int | None:
        """Return the port that receives the connections to an address; None if it is not the site's."""
        name = address[0].lower()
        port = address[1]
        is_published = port in self.ports.entrance or port in self.ports.others
        if (name, port) not in {*self.hosts, self.target}:
            if not self._is_own_name(name):
                return None
            if is_published:
                return port
            # A redirect to HTTPS must not lead to the real site either.
            is_web = port in (80, 443) and name not in (*_LOCAL_NAMES, self.target[0])
            return self.target[1] if is_web or (name, port) in self.replaced else None
        if len(self.hosts) > 1 and is_published and port not in self.ports.proxied:
            return port
        # The test chooses the entrance of a single host, such as a proxy in front of the port that the file names.
        if port in self.ports.entrance and not self.ports.is_target_fixed:
            return port
        return self.target[1]

    def _is_own_name(self, name: str) -> bool:
        names = [host for host, _ in (*self.hosts, *self.replaced)]
        if not self.ports.is_isolated:
            # Here, another subdomain may be a real server that the file needs, such as its identity provider.
            return name.removeprefix("www.") in [own.removeprefix("www.") for own in (*names, *_LOCAL_NAMES)]
        return any(name == own or name.endswith(f".{own}") for own in (*names, *_LOCAL_NAMES))

    def is_outside(self, name: str) -> bool:
        """Whether resolving the name would send a query out of an isolated network, whose own names have no dot."""
        is_domain = "." in name and not name.replace(".", "").isdecimal()
        return self.ports.is_isolated and is_domain
