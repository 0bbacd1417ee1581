"""Collects what the responses of one crawl offer, and chooses the next request. Pure."""

from __future__ import annotations

import heapq
import itertools
import json
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable
from datetime import date
from typing import Any, NamedTuple

from swarm_loadgen.crawl import addresses, openapi
from swarm_loadgen.crawl.addresses import Codes
from swarm_loadgen.crawl.danger import is_dangerous_link, link_ends_session
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.crawl.pages import Form, read_page

_TRIES_PER_ROUTE = 3
_TRIES_PER_PATH = 6
"""A list with filters has a route for each combination of them."""
_ROUTES_PER_FOLDER = 30
"""Further links in one folder are probably articles with names for ids."""
_MAX_LINKS = 5000
_MAX_LINKS_OF_PAGE = 10_000
_MAX_ALIKE = 500
"""The most URLs of a route, and routes of a folder, so that one long list leaves room for the rest of the site."""
_Rank = tuple[bool, int, int, int]


class Link(NamedTuple):
    url: str
    route: str
    """With the names in its query."""
    is_dangerous: bool = False
    source: str = ""

    @classmethod
    def of(cls, url: str, route: str = "") -> Link:
        return cls(url, " ".join([route or addresses.route_of(url), *addresses.query_names(url)]))

    @property
    def path(self) -> str:
        """Its route without the names in its query."""
        return self.route.partition(" ")[0]

    @property
    def folder(self) -> str:
        return addresses.parent_of(self.path)

    @property
    def section(self) -> str:
        return self.folder.lstrip("/").partition("/")[0]


class Offers:
    def __init__(self, origin: str, known: openapi.KnownValues, codes: Codes, pause: Callable[[], object]) -> None:
        """`pause` lets the crawl's time limit end the parsing of a huge page."""
        self._pause = pause
        self.links: dict[str, Link] = {}
        """All that were offered, by their URLs."""
        self.urls: dict[str, list[str]] = defaultdict(list)
        """The same, by their routes."""
        self.forms: dict[str, Form] = {}
        """The first of each key that can be posted."""
        self.document: Any = None
        self._origin = origin
        self._codes = codes
        self.known = known
        self._document_url = origin
        self._waiting: list[tuple[_Rank, int, Link]] = []
        """A heap, by the rank that a link last had, and then by the order of the offers."""
        self._offered_routes = Counter[str]()
        self._requested: set[str] = set()
        self._tries = Counter[str]()
        self._of_folders = Counter[str]()
        self._of_paths = Counter[str]()
        self._of_sections = Counter[str]()
        self._declared: set[str] = set()

    def learn(self, url: str, media_type: str, body: bytes, today: date) -> list[Form]:
        """Note the links of a response, and return the forms that can be posted."""
        if "json" in media_type:
            self._learn_json(url, body)
        if "html" not in media_type and "xml" not in media_type:
            return []
        links, found = read_page(body.decode(errors="replace"), url, self._pause)
        self.add(itertools.islice(links, _MAX_LINKS_OF_PAGE), url)
        forms = [form for form in found if not form.ends_session]
        searches = (form for form in forms if form.control.method == "GET")
        self.add((PageLink(addresses.with_query(each.target, each.filled("a", today))) for each in searches), url)
        posted = [form for form in forms if form.control.method == "POST"]
        for form in posted:
            self._codes.learn(form.target)
            self.forms.setdefault(self._codes.collapse(form.key), form)
        return posted

    def add(self, links: Iterable[PageLink], source: str = "", route: str = "") -> None:
        for link in links:
            if len(self.links) >= _MAX_LINKS:
                return
            url = addresses.page_address(link.url.partition("#")[0], self._origin)
            if not url or url in self.links:
                continue
            self._codes.learn(url)
            found = Link.of(url, route or self._codes.collapse(addresses.route_of(url)))
            is_new = found.route not in self.urls
            alike = self._offered_routes[found.folder] if is_new else len(self.urls[found.route])
            if (alike < _MAX_ALIKE or url in self._declared) and not link_ends_session(link):
                self.links[url] = found = found._replace(is_dangerous=is_dangerous_link(link), source=source)
                self.urls[found.route].append(url)
                self._offered_routes[found.folder] += is_new
                heapq.heappush(self._waiting, (self._rank(found), len(self.links), found))

    def add_operations(self, *, guesses: bool) -> None:
        for url, route in openapi.reads(self.document or {}, self._document_url, self.known, guesses=guesses):
            self._declared.add(url)
            self.add([PageLink(url)], self._document_url, route)

    def note_request(self, link: Link) -> None:
        self._requested.add(link.url)
        self._of_folders[link.folder] += not self._of_paths[link.path]
        self._of_paths[link.path] += 1
        self._of_sections[link.section] += 1
        self._tries[link.route] += 1

    def take(self, left_out: Collection[str], *, dangerous: bool = False) -> Link | None:
        """Return a link of the least tried path, section and folder, except for the routes `left_out`."""
        while self._waiting and (dangerous or not self._waiting[0][2].is_dangerous):
            earlier, order, link = heapq.heappop(self._waiting)
            link = link._replace(route=self._codes.collapse(link.route))  # its siblings may have come later
            _, tries, _, of_folder = rank = self._rank(link)
            has_room = tries or link.url in self._declared or of_folder < _ROUTES_PER_FOLDER
            is_exhausted = tries >= _TRIES_PER_PATH or self._tries[link.route] >= _TRIES_PER_ROUTE or not has_room
            if link.route in left_out or link.url in self._requested or is_exhausted or link.is_dangerous != dangerous:
                continue
            if rank == earlier:  # ranks only grow, so no other link can have a lower one
                return link
            heapq.heappush(self._waiting, (rank, order, link))
        return None

    def _rank(self, link: Link) -> _Rank:
        tries = self._of_paths[link.path]
        return link.is_dangerous, tries, self._of_sections[link.section], self._of_folders[link.folder]

    def _learn_json(self, url: str, body: bytes) -> None:
        try:
            content = json.loads(body)
        except (ValueError, RecursionError):
            return
        if openapi.is_document(content):
            self.document = content
            self._document_url = self._origin + addresses.target_of(url)
        else:
            self.add(map(PageLink, self.known.learn(url, content)), url)
