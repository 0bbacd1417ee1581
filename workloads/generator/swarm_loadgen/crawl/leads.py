"""Keeps the load's reads whose JSON links to a further route, which a crawl's own few reads may never see. Pure."""

from __future__ import annotations

import re
from collections import Counter

from swarm_loadgen.crawl.addresses import absolute, page_address, route_of

_LINK = re.compile(rb'"((?:https?:)?\\?/[^"\s]{1,500})"')
_MAX_BYTES = 32 * 1024
_MAX_RESPONSES = 2000
"""These two limit the work in the load's process."""
_MAX_LINKS = 20
_READS_PER_ROUTE = 2
_MAX_READS = 20


class Leads:
    def __init__(self) -> None:
        self.reads: dict[str, str] = {}
        """The name of each one's user class, by its URL."""
        self._routes = Counter[str]()
        self._responses = 0

    def learn(self, user_class: str, url: str, body: bytes) -> None:
        self._responses += 1
        if self._responses > _MAX_RESPONSES or len(self.reads) >= _MAX_READS or url in self.reads:
            return
        found = (
            link.decode(errors="replace").replace("\\/", "/") for link in _LINK.findall(body[:_MAX_BYTES])[:_MAX_LINKS]
        )
        links = filter(None, (page_address(absolute(url, link), absolute(url, "/")) for link in found))
        if routes := {route for route in map(route_of, links) if self._routes[route] < _READS_PER_ROUTE}:
            self._routes.update(routes)
            self.reads[url] = user_class
