"""Parses and renders resolv.conf(5), which configures the C library's DNS resolver. Pure."""

import ipaddress
from collections.abc import Iterable

from msgspec import Struct

MAX_NAMESERVERS = 3
"""The C library ignores further name servers (resolv.conf(5), MAXNS)."""
_NO_DOMAIN = (".",)
"""Docker's notation for an empty search list that does not inherit the node's domains."""


class ResolverSettings(Struct, frozen=True):
    """The settings in a resolv.conf."""

    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def parse_resolv_conf(text: str) -> ResolverSettings:
    """Parse a resolv.conf, keeping the first three name servers that are IP addresses and the last search list."""
    nameservers: list[str] = []
    search: tuple[str, ...] = ()
    options: list[str] = []
    for line in text.splitlines():
        keyword, *values = line.split() or [""]
        if keyword == "nameserver" and values and _is_address(values[0]):
            nameservers.append(values[0])
        elif keyword in ("search", "domain"):
            search = tuple(values)
        elif keyword == "options":
            options += values
    return ResolverSettings(tuple(nameservers[:MAX_NAMESERVERS]), search, tuple(options))


def render_resolv_conf(own: ResolverSettings, node: ResolverSettings) -> str:
    """Render the resolv.conf of a container that queries `own.nameservers`.

    As with the engine, a container without its own search list or options inherits the node's, and `web` is looked up
    before `web.<search domain>` unless an option overrides that.
    """
    lines = [f"nameserver {address}" for address in own.nameservers[:MAX_NAMESERVERS]]
    search = own.search or node.search
    if search and search != _NO_DOMAIN:
        lines.append(" ".join(("search", *search)))
    options = list(own.options or node.options)
    if not any(option.startswith("ndots:") for option in options):
        options.append("ndots:0")
    lines.append(" ".join(("options", *options)))
    return "".join(f"{line}\n" for line in lines)


def forwarding_options(options: Iterable[str]) -> list[str]:
    """The options with which the engine's embedded resolver, 127.0.0.11, forwards single-label names.

    If `ndots` is set, that resolver returns an empty response for them (moby's `libnetwork/resolver.go`). Without any
    option it inherits the node's, so the result is never empty: the fallback is the C library's default.
    """
    return [option for option in options if not option.startswith("ndots:")] or ["attempts:2"]


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
