"""A URL as people type it, and where a request for it connects to, with the words and rules of curl. Pure.

Each reader raises ValueError with one line that says what would be right.
"""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Iterable
from typing import NamedTuple

from pytest_swarm.load.validation import shortened
from swarm_loadgen.placeholders import url_without_secrets

DEFAULT_PORTS = {"http": 80, "https": 443}
_HOST = re.compile(r"[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]")
_PART = r"(\[[^\]]*\]|[^:\[\]]*)"
_CONNECT_TO = re.compile(rf"{_PART}:([0-9]*):{_PART}:([0-9]*)")
_HIGHEST_PORT = 65535
_EXPECTED = "expected one such as https://shop.example/orders"


class Url(NamedTuple):
    """What a URL asks for."""

    scheme: str
    host: str
    """An IPv6 address has its brackets."""
    port: int | None
    """None if the URL does not say it."""
    path: str
    """With the query."""

    @property
    def host_header(self) -> str:
        """What the header Host says."""
        is_usual = self.port in (None, DEFAULT_PORTS[self.scheme])
        return self.host if is_usual else f"{self.host}:{self.port}"


class Destination(NamedTuple):
    """Where a request connects to."""

    host: str
    port: int
    is_said: bool
    """Whether somebody has named the port."""
    is_elsewhere: bool = False
    """Whether a rule has named the host."""


def read_url(url: object) -> Url:
    """Read a URL. One without a scheme is one of HTTP."""
    if not isinstance(url, str):
        raise ValueError(f"url is {shortened(url)}: {_EXPECTED}")
    whole = url if "://" in url else f"http://{url}"
    shown = url_without_secrets(whole)
    wrong = ValueError(f"url is {shortened(shown if whole == url else shown.removeprefix('http://'))}: {_EXPECTED}")
    try:
        parts = urllib.parse.urlsplit(whole)
        port = parts.port
    except ValueError:
        raise wrong from None
    if "@" in parts.netloc:
        # Not shown: it may be a password.
        raise ValueError("url has a user's name in it: leave it out, and send headers={'Authorization': ...}")
    # urlsplit leaves out line breaks without a word.
    is_one_word = url.isprintable() and " " not in url
    host = _ascii(parts.hostname or "")
    host = f"[{host}]" if ":" in host else host
    if not is_one_word or parts.scheme not in DEFAULT_PORTS or not _HOST.fullmatch(host) or port == 0:
        raise wrong
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    # What is ASCII stays as it was typed.
    return Url(parts.scheme, host, port, "".join(each if each.isascii() else urllib.parse.quote(each) for each in path))


def read_connect_to(rules: object) -> tuple[str, ...]:
    """Check rules HOST1:PORT1:HOST2:PORT2, one or several."""
    each = (rules,) if isinstance(rules, str) else tuple(rules) if isinstance(rules, Iterable) else (rules,)
    for rule in each:
        found = _CONNECT_TO.fullmatch(rule) if isinstance(rule, str) else None
        if not found or not all(int(port or 1) in range(1, _HIGHEST_PORT + 1) for port in (found[2], found[4])):
            raise ValueError(
                f"connect_to is {shortened(rule)}: expected HOST1:PORT1:HOST2:PORT2, such as shop.example:443::8443"
            )
    return each


def destination(url: Url, rules: Iterable[str]) -> Destination:
    """Where a request for the URL connects to. The first rule for its host and port counts; empty parts are any."""
    port = url.port or DEFAULT_PORTS[url.scheme]
    for rule in rules:
        found = _CONNECT_TO.fullmatch(rule)
        assert found is not None
        host1, port1, host2, port2 = found.groups()
        if host1.lower() in ("", url.host) and port1 in ("", str(port)):
            is_said = bool(port2) or url.port is not None
            return Destination(host2 or url.host, int(port2 or port), is_said, is_elsewhere=bool(host2))
    return Destination(url.host, port, url.port is not None)


def _ascii(host: str) -> str:
    """A name with other letters as name servers know it."""
    try:
        return host if host.isascii() else host.encode("idna").decode("ascii")
    except UnicodeError:
        return ""
