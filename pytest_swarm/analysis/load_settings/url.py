"""Parses URLs and curl's `--connect-to` rules. Invalid input raises a ValueError with a one-line Message. Pure."""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.values import invalid, unexpected
from swarm_loadgen.placeholders import redact_url

DEFAULT_PORTS = {"http": 80, "https": 443}
_HOST = re.compile(r"[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]")
_RULE_HOST = r"(\[[^\]]*\]|[^:\[\]]*)"
_CONNECT_TO = re.compile(rf"{_RULE_HOST}:([0-9]*):{_RULE_HOST}:([0-9]*)")
_MAX_PORT = 65535
_MAX_LENGTH = 10_000
_EXAMPLE = "one such as https://shop.example/orders"


class Url(NamedTuple):
    scheme: str
    host: str
    """An IPv6 address keeps its brackets."""
    port: int | None
    path: str
    """Includes the query."""

    @property
    def host_header(self) -> str:
        return self.host if self.port in (None, DEFAULT_PORTS[self.scheme]) else f"{self.host}:{self.port}"


class Destination(NamedTuple):
    """The address that a request connects to."""

    host: str
    port: int
    has_explicit_port: bool
    """Whether the URL or a rule names the port."""
    has_explicit_host: bool = False
    """Whether a rule names the host."""


def read_url(url: object) -> Url:
    """Parse a URL. The default scheme is HTTP."""
    if not isinstance(url, str):
        raise unexpected("url", url, _EXAMPLE)
    if len(url) > _MAX_LENGTH:
        raise invalid("url", f"is too long: expected at most {_MAX_LENGTH} characters")
    prefix = "" if "://" in url else "http://"
    error = unexpected("url", redact_url(prefix + url).removeprefix(prefix), _EXAMPLE)
    try:
        parts = urllib.parse.urlsplit(prefix + url)
        port = parts.port
        host = parts.hostname or ""
        host = host if host.isascii() else host.encode("idna").decode("ascii")
    except ValueError:
        raise error from None
    if "@" in parts.netloc:
        raise invalid("url", "contains credentials: remove them, and send an Authorization header with {use.headers}")
    host = f"[{host}]" if ":" in host else host
    # urlsplit silently removes line breaks.
    has_whitespace = not url.isprintable() or " " in url
    if has_whitespace or parts.scheme not in DEFAULT_PORTS or not _HOST.fullmatch(host) or port == 0:
        raise error
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return Url(
        parts.scheme,
        host,
        port,
        "".join(character if character.isascii() else urllib.parse.quote(character) for character in path),
    )


def read_connect_to(value: object) -> tuple[str, ...]:
    """Return one or several rules of the form HOST1:PORT1:HOST2:PORT2."""
    rules: tuple[str, ...] = read("connect_to", value, Sequence[str])
    for rule in rules:
        match = _CONNECT_TO.fullmatch(rule) if len(rule) <= _MAX_LENGTH else None
        if not match or not all(1 <= int(port or 1) <= _MAX_PORT for port in (match[2], match[4])):
            raise unexpected("connect_to", rule, "HOST1:PORT1:HOST2:PORT2, such as shop.example:443::8443")
    return rules


def destination(url: Url, rules: Iterable[str]) -> Destination:
    """Apply the first rule that matches the URL's host and port. An empty part matches anything."""
    port = url.port or DEFAULT_PORTS[url.scheme]
    for rule in rules:
        match = _CONNECT_TO.fullmatch(rule)
        assert match is not None
        host1, port1, host2, port2 = match.groups()
        if host1.lower() in ("", url.host) and port1 in ("", str(port)):
            return Destination(host2 or url.host, int(port2 or port), bool(port2 or url.port), bool(host2))
    return Destination(url.host, port, url.port is not None)
