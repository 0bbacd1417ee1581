"""Collects what the responses of one crawl offer, and chooses the next request. Pure."""

from __future__ import annotations

import functools
import heapq
import itertools
import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import date
from typing import Any, NamedTuple, TypeVar

from swarm_loadgen.crawl import addresses, openapi
from swarm_loadgen.crawl.danger import is_dangerous_link
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.crawl.pages import Form, read_page

_TRIES_PER_ROUTE = 3
_ROUTES_PER_FOLDER = 30
"""Further links in one folder are probably articles with names for ids."""
_MAX_LINKS = 5000
_MAX_LINKS_OF_PAGE = 10_000
_MAX_ALIKE = 500
"""The most URLs of a route, and routes of a folder, so that one long list leaves room for the rest of the site."""
_ITEMS_PER_PAUSE = 100
_Item = TypeVar("_Item")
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
        self._document_url = origin
        self._waiting: list[tuple[tuple[int, int], int, Link]] = []
        """A heap, by the rank that a link last had, and then by the order of the offers."""
        self._offered_urls = Counter[str]()
        self._offered_routes = Counter[str]()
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
        links, found = read_page(body.decode(errors="replace"), url, self._pause)
        self.add(itertools.islice(links, _MAX_LINKS_OF_PAGE))
        forms = [form for form in self._paced(found) if not form.is_dangerous]
        searches = (form for form in forms if form.control.method == "GET")
        self.add(PageLink(addresses.with_query(form.target, form.filled("a", today))) for form in searches)
        return [form for form in forms if form.control.method == "POST"]

    def add(self, links: Iterable[PageLink], route: str = "") -> None:
        for link in self._paced(links):
            if len(self.links) >= _MAX_LINKS:
                return
            url = addresses.page_address(link.url.partition("#")[0], self._origin)
            if not url or url in self.links:
                continue
            found = Link.of(url, route)
            is_new = not self._offered_urls[found.route]
            alike = self._offered_routes[found.folder] if is_new else self._offered_urls[found.route]
            if (alike < _MAX_ALIKE or url in self._declared) and not _is_dangerous(link):
                self.links[url] = found
                self._offered_urls[found.route] += 1
                self._offered_routes[found.folder] += is_new
                heapq.heappush(self._waiting, (self._rank(found), len(self.links), found))

    def add_operations(self, *, guesses: bool) -> None:
        for url, route in openapi.reads(self.document or {}, self._document_url, self._known, guesses=guesses):
            self._declared.add(url)
            self.add([PageLink(url)], route)

    def note_request(self, link: Link) -> None:
        self._requested.add(link.url)
        self._of_folders[link.folder] += not self._tries[link.route]
        self._tries[link.route] += 1

    def take(self, left_out: Collection[str]) -> Link | None:
        """Return a link of the least tried route in the least tried folder, except for the routes `left_out`."""
        while self._waiting:
            earlier, order, link = heapq.heappop(self._waiting)
            tries, of_folder = rank = self._rank(link)
            has_room = tries or link.url in self._declared or of_folder < _ROUTES_PER_FOLDER
            if link.route in left_out or link.url in self._requested or tries >= _TRIES_PER_ROUTE or not has_room:
                continue
            if rank == earlier:  # ranks only grow, so no other link can have a lower one
                return link
            heapq.heappush(self._waiting, (rank, order, link))
        return None

    def _rank(self, link: Link) -> tuple[int, int]:
        return self._tries[link.route], self._of_folders[link.folder]

    def _paced(self, items: Iterable[_Item]) -> Iterator[_Item]:
        """The load shares this process, and must not wait for a long page."""
        for count, item in enumerate(items, 1):
            if count % _ITEMS_PER_PAUSE == 0:
                self._pause()
            yield item

    def _learn_json(self, url: str, body: bytes) -> None:
        try:
            content = json.loads(body)
        except (ValueError, RecursionError):
            return
        if openapi.is_document(content):
            self.document = content
            self._document_url = self._origin + addresses.target_of(url)
        else:
            self.add(map(PageLink, self._known.learn(url, content)))
