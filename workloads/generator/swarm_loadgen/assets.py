"""Finds the same-origin scripts, stylesheets and images that a browser loads with a page. Pure."""

from __future__ import annotations

import dataclasses
import html
import re
import urllib.parse
from collections.abc import Callable, Iterator

from swarm_loadgen.browser_rules import FRAME, MODULE, SCRIPT, STYLE, is_insecure, is_javascript, origin_of
from swarm_loadgen.reading_limits import MAX_ASSETS

_LOADED_RELATIONS = frozenset({"stylesheet", "modulepreload", "preload", "icon"})
_MAX_TAGS = 10 * MAX_ASSETS
_MAX_TAG_LENGTH = 64 * 1024  # only a tag with a data URL is longer
_TAGS_BETWEEN_PAUSES = 50
# html.parser would take seconds for a large page.
_TAG_START = re.compile(r"<(?:!--|(script|style|textarea|link|img|base|iframe|meta)(?=[\s/>]))", re.IGNORECASE)
_REST_OF_TAG = re.compile(r"""(?:[^>=]++|=\s*+(?:"[^"]*+"|'[^']*+')?+){0,200}+>""")
_ATTRIBUTE = re.compile(r"""([^\s/>=]++)(?:\s*+=\s*+(?:"([^"]*)"|'([^']*)'|([^\s>]*)))?""")
_RAW_TEXT_ENDS = {name: re.compile(f"</{name}", re.IGNORECASE) for name in ("script", "style", "textarea")}
_END_OF_COMMENT = re.compile("-->")
_DOCTYPE = re.compile(r"""<!doctype\s+html\s*(?:>|system|public\s*["'][^"']*(?:xhtml|["']\s*["']))""", re.IGNORECASE)
_DOCTYPE_SCAN_LENGTH = 1024
_UPGRADE = "upgrade-insecure-requests"


@dataclasses.dataclass(frozen=True)
class Asset:
    path: str  # includes the query
    use: str = ""  # SCRIPT, MODULE or STYLE; empty for any other asset
    integrity: str = ""
    is_quirks_mode: bool = False  # the page has no standards-mode doctype


@dataclasses.dataclass(frozen=True)
class PageAssets:
    assets: tuple[Asset, ...] = ()  # in document order, each path once
    has_more: bool = False  # the page references more than MAX_ASSETS
    mixed_content: str = ""  # the `use` of the first asset that a browser blocks as mixed content


def find_assets(page: str, address: str, policy: str = "", pause: Callable[[], object] = lambda: None) -> PageAssets:
    """Return the assets of a page, given its URL (`address`) and its Content-Security-Policy (`policy`).

    `pause` is called every few tags, so that the caller can let other work run.
    """
    page_origin, base, mixed = origin_of(address), "", ""
    is_quirks_mode = not _DOCTYPE.search(page, 0, _DOCTYPE_SCAN_LENGTH)
    blocks_http = address.startswith("https:") and _UPGRADE not in policy.lower()
    found: dict[str, Asset] = {}
    for count, (tag, attributes) in enumerate(_tags(page, pause), 1):
        if count % _TAGS_BETWEEN_PAUSES == 0:
            pause()
        if tag == "base":
            base = base or _resolve(address, attributes.get("href", ""))
        elif tag == "meta" and _UPGRADE in attributes.get("content", "").lower():
            blocks_http = False
        name, use = _reference(tag, attributes)
        url = _resolve(base or address, name)
        if use and blocks_http and is_insecure(url):
            mixed = mixed or use
        # The load never sends requests to another origin.
        path = _request_path(url) if url and use != FRAME and origin_of(url) == page_origin else ""
        is_new = bool(path) and path not in found
        if count > _MAX_TAGS or (is_new and len(found) == MAX_ASSETS):
            return PageAssets(tuple(found.values()), True, mixed)
        # A preload may reference an asset before the tag that uses it.
        if is_new or (path and use and not found[path].use):
            found[path] = Asset(path, use, attributes.get("integrity", "") if use else "", is_quirks_mode)
    return PageAssets(tuple(found.values()), False, mixed)


def _tags(page: str, pause: Callable[[], object]) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name and attributes of each tag that may reference an asset. Both are empty for a comment."""
    position = 0
    while position < len(page):
        start = _TAG_START.search(page, position, position + _MAX_TAG_LENGTH)
        if start is None:
            # Windows overlap, because one may end inside a tag name.
            position += _MAX_TAG_LENGTH - len("<textarea ")
            pause()
            continue
        tag, attributes = (start[1] or "").lower(), {}
        position = start.end()
        if tag and (rest := _REST_OF_TAG.match(page, position, position + _MAX_TAG_LENGTH)):
            # The first of duplicate attributes wins.
            pairs = reversed(_ATTRIBUTE.findall(rest[0]))
            attributes = {name.lower(): "".join(values).strip() for name, *values in pairs}
            position = rest.end()
        elif tag:
            position += _MAX_TAG_LENGTH
        yield tag, attributes
        if closing := _RAW_TEXT_ENDS.get(tag) if tag else _END_OF_COMMENT:
            end = closing.search(page, position if tag else position - len("--"))
            position = end.end() if end else len(page)


def _reference(tag: str, attributes: dict[str, str]) -> tuple[str, str]:
    """Return the URL that a tag loads, and how the page uses it."""
    source, kind = attributes.get("src", ""), attributes.get("type", "").lower()
    if tag == "script":
        is_classic = (not kind or is_javascript(kind)) and "nomodule" not in attributes
        return source, MODULE if kind == "module" else SCRIPT if is_classic else ""
    if tag in ("img", "iframe"):
        return source, FRAME if tag == "iframe" else ""
    relations = _LOADED_RELATIONS.intersection(attributes.get("rel", "").lower().split()) if tag == "link" else ()
    if not relations:
        return "", ""
    is_module = "modulepreload" in relations and attributes.get("as", "script") == "script"
    return attributes.get("href", ""), STYLE if "stylesheet" in relations else MODULE if is_module else ""


def _resolve(base: str, name: str) -> str:
    try:
        return urllib.parse.urljoin(base, html.unescape(name)) if name else ""
    except ValueError:
        return ""


def _request_path(url: str) -> str:
    parts = urllib.parse.urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return urllib.parse.quote(path, safe="!#$%&'()*+,/:;=?@[]~", errors="replace")
