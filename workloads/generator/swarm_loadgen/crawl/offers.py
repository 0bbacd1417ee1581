"""Collects what the responses of one crawl offer, and chooses the next request. Pure."""

from __future__ import annotations

import functools
import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from datetime import date
from typing import Any, NamedTuple
from urllib.parse import urlencode

from swarm_loadgen.crawl import addresses, openapi
from swarm_loadgen.crawl.danger import is_dangerous_link
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.crawl.pages import Form, read_page

_TRIES_PER_ROUTE = 3
_ROUTES_PER_FOLDER = 30
"""Further links in one folder are probably articles with names for ids."""
_MAX_LINKS = 5000
_is_dangerous = functools.lru_cache(_MAX_LINKS)(is_dangerous_link)


class Link(NamedTuple):
    url: str
    route: str
    """With the names in its query."""

    @classmethod
    def of(cls, url: str, route: str = "") -> Link:
        return cls(url, " ".join([route or addresses.route_of(url), *addresses.query_names(url)]))

    @property
    def folder(self) -> str:
        return addresses.parent_of(self.route.partition(" ")[0])


class Offers:
    def __init__(self, origin: str, known: openapi.KnownValues, pause: Callable[[], object]) -> None:
        self.links: dict[str, Link] = {}
        """All that were offered, by their URLs."""
        self.document: Any = None
        self._origin = origin
        self._known = known
        self._pause = pause
        self._waiting: dict[str, list[Link]] = {}
        self._requested: set[str] = set()
        self._tries = Counter[str]()
        self._of_folders = Counter[str]()
        self._declared: set[str] = set()

    def learn(self, url: str, media_type: str, body: bytes, today: date) -> list[Form]:
        """Note the links of a response, and return the forms that are safe to post."""
        if "json" in media_type:
            self._learn_json(url, body)
        if "html" not in media_type and "xml" not in media_type:
            return []
        links, forms = read_page(body.decode(errors="replace"), url, self._pause)
        forms = [form for form in forms if not form.is_dangerous]
        for form in (form for form in forms if form.control.method == "GET"):
            links.append(PageLink(f"{form.target.partition('?')[0]}?{urlencode(form.filled('a', today))}"))
        self.add(links)
        return [form for form in forms if form.control.method == "POST"]

    def add(self, links: Iterable[PageLink], route: str = "") -> None:
        for link in links:
            url = addresses.page_address(link.url.partition("#")[0], self._origin)
            if url and url not in self.links and len(self.links) < _MAX_LINKS and not _is_dangerous(link):
                found = self.links[url] = Link.of(url, route)
                self._waiting.setdefault(found.route, []).append(found)

    def add_operations(self, *, guesses: bool) -> None:
        for url, route in openapi.reads(self.document or {}, self._origin, self._known, guesses=guesses):
            self._declared.add(url)
            self.add([PageLink(url)], route)

    def note_request(self, link: Link) -> None:
        self._requested.add(link.url)
        self._of_folders[link.folder] += not self._tries[link.route]
        self._tries[link.route] += 1

    def take(self, left_out: Collection[str]) -> Link | None:
        """Return a link of the least tried route in the least tried folder, except for the routes `left_out`."""
        self._waiting = {route: links for route, links in self._waiting.items() if route not in left_out}
        while due := [links[0] for links in self._waiting.values() if links]:
            link = min(due, key=lambda link: (self._tries[link.route], self._of_folders[link.folder]))
            self._waiting[link.route].pop(0)
            tries = self._tries[link.route]
            has_room = tries or link.url in self._declared or self._of_folders[link.folder] < _ROUTES_PER_FOLDER
            if tries >= _TRIES_PER_ROUTE or not has_room:
                del self._waiting[link.route]
            elif link.url not in self._requested:
                return link
        return None

    def _learn_json(self, url: str, body: bytes) -> None:
        try:
            content = json.loads(body)
        except (ValueError, RecursionError):
            return
        if openapi.is_document(content):
            self.document = content
        else:
            self.add(map(PageLink, self._known.learn(url, content)))
