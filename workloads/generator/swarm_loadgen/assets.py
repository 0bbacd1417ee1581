"""Finds the assets that a browser loads with a page: its scripts, styles and images of the same origin. Pure."""

from __future__ import annotations

import dataclasses
import html
import re
import urllib.parse
from collections.abc import Callable, Iterator

from swarm_loadgen.browser_rules import FRAME, MODULE, SCRIPT, STYLE, is_insecure, is_javascript, origin_of
from swarm_loadgen.reading_limits import MOST_ASSETS

_LOADED = frozenset({"stylesheet", "modulepreload", "preload", "icon"})
"""The relations for which a browser loads the target of a link."""
_MOST_TAGS = 10 * MOST_ASSETS
_TAG_LENGTH = 64 * 1024
"""A longer tag has a data URL."""
_TAGS_BETWEEN_PAUSES = 50
# Not html.parser: it takes seconds for a large page.
_START = re.compile(r"<(?:!--|(script|style|textarea|link|img|base|iframe|meta)(?=[\s/>]))", re.IGNORECASE)
_REST_OF_TAG = re.compile(r"""(?:[^>=]++|=\s*+(?:"[^"]*+"|'[^']*+')?+){0,200}+>""")
_ATTRIBUTE = re.compile(r"""([^\s/>=]++)(?:\s*+=\s*+(?:"([^"]*)"|'([^']*)'|([^\s>]*)))?""")
_ENDS = {name: re.compile(f"</{name}", re.IGNORECASE) for name in ("script", "style", "textarea")}
"""These elements contain text, not tags."""
_END_OF_COMMENT = re.compile("-->")
_DOCTYPE = re.compile(r"""<!doctype\s+html\s*(?:>|system|public\s*["'][^"']*(?:xhtml|["']\s*["']))""", re.IGNORECASE)
_DOCTYPE_READ = 1024
_UPGRADE = "upgrade-insecure-requests"


@dataclasses.dataclass(frozen=True)
class Asset:
    path: str
    """Includes the query."""
    use: str = ""
    """SCRIPT, MODULE or STYLE; empty for any other asset."""
    integrity: str = ""
    is_quirks_mode: bool = False
    """Whether its page lacks a doctype of the standards mode."""


@dataclasses.dataclass(frozen=True)
class PageAssets:
    assets: tuple[Asset, ...] = ()
    """In the order of the page, each path once."""
    has_more: bool = False
    """Whether the page names more than MOST_ASSETS."""
    mixed_content: str = ""
    """The use of the first asset that a browser blocks as mixed content."""


def assets_of(page: str, address: str, policy: str = "", pause: Callable[[], object] = lambda: None) -> PageAssets:
    """Return the assets of the page at the URL `address`, which came with the Content-Security-Policy `policy`.

    `pause` is called every few tags, so that the caller can let other work run.
    """
    own, base, mixed = origin_of(address), "", ""
    is_quirks_mode = not _DOCTYPE.search(page, 0, _DOCTYPE_READ)
    blocks_http = address.startswith("https:") and _UPGRADE not in policy.lower()
    found: dict[str, Asset] = {}
    for count, (tag, attributes) in enumerate(_tags(page, pause), 1):
        if count % _TAGS_BETWEEN_PAUSES == 0:
            pause()
        if tag == "base":
            base = base or _joined(address, attributes.get("href", ""))
        elif tag == "meta" and _UPGRADE in attributes.get("content", "").lower():
            blocks_http = False
        name, use = _reference(tag, attributes)
        url = _joined(base or address, name)
        if use and blocks_http and is_insecure(url):
            mixed = mixed or use
        # Requests go to no other origin.
        path = _path(url) if url and use != FRAME and origin_of(url) == own else ""
        is_new = bool(path) and path not in found
        if count > _MOST_TAGS or (is_new and len(found) == MOST_ASSETS):
            return PageAssets(tuple(found.values()), True, mixed)
        # A preload may name an asset before the tag that uses it.
        if is_new or (path and use and not found[path].use):
            found[path] = Asset(path, use, attributes.get("integrity", "") if use else "", is_quirks_mode)
    return PageAssets(tuple(found.values()), False, mixed)


def _tags(page: str, pause: Callable[[], object]) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the names and attributes of the tags that may name an asset. A comment has neither."""
    at = 0
    while at < len(page):
        start = _START.search(page, at, at + _TAG_LENGTH)
        if start is None:
            # The next part overlaps this one, which may end within a tag's name.
            at += _TAG_LENGTH - len("<textarea ")
            pause()
            continue
        tag, attributes = (start[1] or "").lower(), {}
        at = start.end()
        if tag and (rest := _REST_OF_TAG.match(page, at, at + _TAG_LENGTH)):
            # Of attributes with the same name, the first counts.
            pairs = reversed(_ATTRIBUTE.findall(rest[0]))
            attributes = {name.lower(): "".join(values).strip() for name, *values in pairs}
            at = rest.end()
        elif tag:
            at += _TAG_LENGTH
        yield tag, attributes
        if closing := _ENDS.get(tag) if tag else _END_OF_COMMENT:
            end = closing.search(page, at if tag else at - len("--"))
            at = end.end() if end else len(page)


def _reference(tag: str, attributes: dict[str, str]) -> tuple[str, str]:
    """Return the URL that a tag loads, and its use."""
    source, kind = attributes.get("src", ""), attributes.get("type", "").lower()
    if tag == "script":
        is_classic = (not kind or is_javascript(kind)) and "nomodule" not in attributes
        return source, MODULE if kind == "module" else SCRIPT if is_classic else ""
    if tag in ("img", "iframe"):
        return source, FRAME if tag == "iframe" else ""
    relations = _LOADED.intersection(attributes.get("rel", "").lower().split()) if tag == "link" else ()
    if not relations:
        return "", ""
    is_module = "modulepreload" in relations and attributes.get("as", "script") == "script"
    return attributes.get("href", ""), STYLE if "stylesheet" in relations else MODULE if is_module else ""


def _joined(base: str, name: str) -> str:
    try:
        return urllib.parse.urljoin(base, html.unescape(name)) if name else ""
    except ValueError:
        return ""


def _path(url: str) -> str:
    parts = urllib.parse.urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return urllib.parse.quote(path, safe="!#$%&'()*+,/:;=?@[]~", errors="replace")
