"""Finds the same-origin scripts, stylesheets and images that a browser loads with a page. Pure."""

from __future__ import annotations

import dataclasses
import urllib.parse
from collections.abc import Callable, Mapping

from swarm_loadgen.browser_rules import FRAME, MODULE, SCRIPT, STYLE, is_insecure, is_javascript, origin_of
from swarm_loadgen.markup import DOCTYPE, tags_of
from swarm_loadgen.reading_limits import MAX_ASSETS

_LOADED_RELATIONS = frozenset({"stylesheet", "modulepreload", "preload", "icon"})
_MAX_REFERENCES = 10 * MAX_ASSETS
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

    For `pause`, see `tags_of`.
    """
    page_origin = origin_of(address)
    base = ""
    mixed = ""
    is_quirks_mode = True
    count = 0
    blocks_http = address.startswith("https:") and _UPGRADE not in policy.lower()
    found: dict[str, Asset] = {}
    for tag in tags_of(page, pause):
        attributes = tag.attributes
        if tag.name == DOCTYPE:
            is_quirks_mode = _is_quirks_mode(**attributes)
        elif tag.name == "base":
            base = base or _resolve(address, attributes.get("href", ""))
        elif tag.name == "meta" and _UPGRADE in attributes.get("content", "").lower():
            blocks_http = False
        name, use = _reference(tag.name, attributes)
        if not name:
            continue
        count += 1
        url = _resolve(base or address, name)
        if use and blocks_http and is_insecure(url):
            mixed = mixed or use
        # The load never sends requests to another origin.
        path = _request_path(url) if url and use != FRAME and origin_of(url) == page_origin else ""
        is_new = bool(path) and path not in found
        if count > _MAX_REFERENCES or (is_new and len(found) == MAX_ASSETS):
            return PageAssets(tuple(found.values()), True, mixed)
        # A preload may reference an asset before the tag that uses it.
        if is_new or (path and use and not found[path].use):
            found[path] = Asset(path, use, attributes.get("integrity", "") if use else "", is_quirks_mode)
    return PageAssets(tuple(found.values()), False, mixed)


def _is_quirks_mode(name: str, public: str, system: str) -> bool:
    return name.lower() != "html" or (bool(public) and not system and "xhtml" not in public.lower())


def _reference(tag: str, attributes: Mapping[str, str]) -> tuple[str, str]:
    """Return the URL that a tag loads, and how the page uses it."""
    if tag == "script":
        kind = attributes.get("type", "").strip().lower()
        if kind == "module":
            return attributes.get("src", ""), MODULE
        is_classic = (not kind or is_javascript(kind)) and "nomodule" not in attributes
        return attributes.get("src", ""), SCRIPT if is_classic else ""
    if tag in ("img", "iframe"):
        return attributes.get("src", ""), FRAME if tag == "iframe" else ""
    relations = _LOADED_RELATIONS.intersection(attributes.get("rel", "").lower().split()) if tag == "link" else ()
    if not relations:
        return "", ""
    if "stylesheet" in relations:
        return attributes.get("href", ""), STYLE
    is_module = "modulepreload" in relations and attributes.get("as", "script") == "script"
    return attributes.get("href", ""), MODULE if is_module else ""


def _resolve(base: str, name: str) -> str:
    try:
        return urllib.parse.urljoin(base, name.strip()) if name.strip() else ""
    except ValueError:
        return ""


def _request_path(url: str) -> str:
    parts = urllib.parse.urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return urllib.parse.quote(path, safe="!#$%&'()*+,/:;=?@[]~", errors="replace")
