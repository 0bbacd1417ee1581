"""Decides which addresses are pages of the application, and which of them share a route. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from urllib.parse import parse_qsl, unquote, urlencode, urljoin, urlsplit

from swarm_loadgen.ids import is_id, is_ordinary, is_quotable, is_token, path_without_ids
from swarm_loadgen.markers import MARKER

_ASSET = re.compile(
    r"\.(png|jpe?g|gif|webp|avif|ico|svg|css|m?js|map|woff2?|ttf|otf|eot|mp[34]|webm|ogg|wav|mov"
    r"|pdf|zip|t?gz|tar|bz2|xz|zst|7z|bundle|git|iso|img|dmg|exe|deb|rpm|whl|apk)$",
    re.IGNORECASE,
)
_PLACEHOLDER = re.compile(r"[<>{}$*]|%3[ce]|%7[bd]|/:\w|__\w+__", re.IGNORECASE)
_NAME = re.compile(
    r"\w*action|act|do|op|cmd|task|method|mode?|module|controller|option|page|view|tab|section|r|(?:rest_)?route",
    re.IGNORECASE | re.ASCII,
)
"""The names of selectors in a query. Only the name tells a selector from a search word or a password."""
_VALUE = re.compile(r"[\w./:-]{1,60}", re.ASCII)
_PART = re.compile(r"(?<=[/_-])[A-Za-z\d]{5,15}(?![^/.? ])")
_MIN_SIBLINGS = 4
MAX_URL_LENGTH = 1000


class Codes:
    """Finds ids such as that of `/talks/9B8UKB/`. A format then holds site-wide, as other lists may have one record."""

    def __init__(self) -> None:
        self.formats: set[str] = set()
        self._siblings: dict[tuple[str, str], dict[str, bool]] = {}

    def learn(self, url: str) -> None:
        for part in _PART.finditer(target_of(url).partition("?")[0]):
            if own := _format_of(part[0]):
                siblings = self._siblings.setdefault((part.string[: part.start()], own), {})
                siblings[part[0]] = is_ordinary(part[0])  # as are SALES and STOCK, which need not be codes
                if len(siblings) >= _MIN_SIBLINGS and not all(siblings.values()):
                    self.formats |= {own, own.upper()}  # mixed case may be all capitals by chance

    def collapse(self, route: str, placeholder: str = "{id}") -> str:
        return _PART.sub(lambda part: placeholder if _format_of(part[0]) in self.formats else part[0], route)


def _format_of(part: str) -> str:
    """Return the case and the length. A word has none, because a menu links its pages as a list does its records."""
    is_word = is_ordinary(part) and is_quotable(part) and not part.isupper()
    return "" if is_word else f"{'A' if part.isupper() else 'a'}{len(part)}"


def absolute(base_url: str, address: str) -> str:
    """Resolve the address of a link. Return "" for one that cannot be parsed."""
    try:
        return urljoin(base_url, address.strip())
    except ValueError:
        return ""


def is_same_origin(url: str, base_url: str) -> bool:
    origin = base_url.rstrip("/")
    return url == origin or url.startswith((f"{origin}/", f"{origin}?", f"{origin}#"))


def page_address(url: str, base_url: str) -> str | None:
    """Return the address to open for a link; None for another origin, an asset, an archive or a URL template."""
    if not is_same_origin(url, base_url) or len(url) > MAX_URL_LENGTH:
        return None
    parts = urlsplit(url)
    if _ASSET.search(parts.path) or _PLACEHOLDER.search(parts.path):
        return None
    return url if _is_route(parts.fragment) else url.partition("#")[0]


def route_of(url: str) -> str:
    """Return the path with its ids collapsed, with the route in its fragment or its query."""
    parts = urlsplit(url)
    fragment = f"#{parts.fragment.partition('?')[0]}" if _is_route(parts.fragment) else ""
    segments = ((parts.path or "/") + fragment).split("/")
    path = "/".join("{id}" if is_id(segment) or MARKER.search(segment) else segment for segment in segments)
    return f"{path}?{selector}" if (selector := route_query(f"{parts.path}?{parts.query}")) else path


def route_query(target: str) -> str:
    """Return the selectors in the query of a request target or URL, sorted and without ids; "" if it has none."""
    pairs = dict(parse_qsl(target.partition("#")[0].partition("?")[2]))
    return selectors(pairs, _NAME)


def selectors(pairs: dict[str, str], names: re.Pattern[str]) -> str:
    named = {name: value for name, value in pairs.items() if names.fullmatch(name) and _VALUE.fullmatch(value)}
    plain = {name: path_without_ids(value) for name, value in named.items() if not MARKER.search(value)}
    return "&".join(f"{name}={value}" for name, value in sorted(plain.items()) if re.search(r"(?i)[a-z]", value))


def matches(target: str, patterns: Iterable[str]) -> bool:
    """Whether a shell glob matches the path, with or without its query."""
    return any(
        fnmatchcase(unquote(text), pattern) for pattern in patterns for text in (target, target.partition("?")[0])
    )


def target_of(url: str) -> str:
    """Return what follows the origin."""
    return "/" + url.partition("://")[2].partition("/")[2]


def is_plain(target: str) -> bool:
    """Whether an address has no query, no parameter and nothing that may be a token."""
    return not re.search(r"[?;=&]", text := unquote(target)) and not any(map(is_token, re.split(r"[/.:,]", text)))


def with_query(url: str, pairs: list[tuple[str, str]]) -> str:
    return f"{url.partition('#')[0].partition('?')[0]}?{urlencode(pairs)}".removesuffix("?")


def query_names(url: str) -> tuple[str, ...]:
    return tuple(sorted({name for name, _ in parse_qsl(url.partition("?")[2], keep_blank_values=True)}))


def parent_of(route: str) -> str:
    return route.rstrip("/").rpartition("/")[0]


def without_ids(text: str) -> str:
    """Collapse what differs between the rows of a list."""
    return re.sub(rf"{MARKER.pattern}|[0-9a-f-]{{8,}}|\d+", "#", text.lower())


def _is_route(fragment: str) -> bool:
    return fragment.startswith(("/", "!/"))
