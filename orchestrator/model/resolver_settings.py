"""resolv.conf(5): which name servers a C library queries and how, as data and as the text of the file. Pure."""

import ipaddress
from collections.abc import Iterable

from msgspec import Struct

MAX_NAMESERVERS = 3
"""A C library reads no more (resolv.conf(5), MAXNS)."""
_NO_DOMAIN = (".",)
"""Docker's notation for an empty search list, without the node's own domains."""


class ResolverSettings(Struct, frozen=True):
    """The settings in such a file."""

    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def read_resolver_file(text: str) -> ResolverSettings:
    """The settings in a file: the first three name servers that are addresses, and the last search list."""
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


def resolver_file(own: ResolverSettings, node: ResolverSettings) -> str:
    """The file of a container that asks `own.nameservers`.

    Without a search list or options of its own, the container gets the node's, as from the engine. As there, `web` is
    looked up before `web.<search domain>` unless an option says otherwise.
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


def passing_on(options: Iterable[str]) -> list[str]:
    """The options with which the engine's own resolver, 127.0.0.11, passes on names without a dot.

    It answers them itself, with nothing, if `ndots` is set (moby's `libnetwork/resolver.go`). Without any option it
    takes the node's, so there is always one: this is the C library's default.
    """
    return [option for option in options if not option.startswith("ndots:")] or ["attempts:2"]


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
