"""Keeps URLs that have succeeded, and the assets of their pages, to request them again in later states."""

from __future__ import annotations

import dataclasses
import functools
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping
from typing import Any
from urllib.parse import urljoin, urlsplit

from locust.clients import HttpSession
from locust.event import EventHook

from swarm_loadgen.assets import find_assets
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.reading_limits import MAX_PAGE_BYTES
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.sweep.connections import close_connections
from swarm_loadgen.sweep.messages import FAILING_SECONDS, Revisit
from swarm_loadgen.user_file.events import headers_of, url_of
from swarm_loadgen.user_file.reads import is_good_read

_URLS_PER_ROUTE = 3
_ASSET_TYPES = ("javascript", "css")
_Recording = Callable[[Mapping[str, Any]], ClientRecord]


@dataclasses.dataclass(frozen=True)
class _Read:
    task: str
    name: str
    headers: Mapping[str, str]
    """They include the cookies, so no revisit uses or changes the session of a returning user."""
    asset: str = ""


class Revisits:
    def __init__(self) -> None:
        self.results: list[Revisit] = []
        """Those of the latest `senders`."""
        self._reads: dict[str, _Read] = {}
        self._routes = Counter[str]()
        self._of_pages: set[str] = set()
        self._of_new_pages: set[str] = set()

    def learn(self, task: str, record: ClientRecord, response: Any, *, only_assets: bool) -> None:
        if not is_good_read(record) or record.shape is None:
            return
        url = url_of(response.request)
        headers = headers_of(response.request)
        media_type = record.shape.media_type
        route = path_without_ids(record.path)
        if media_type.endswith(_ASSET_TYPES):
            self._reads.setdefault(url, _Read(task, record.path, headers, urlsplit(url).path))
        # A page's images may have new names in each version.
        elif not only_assets and url not in self._of_pages and self._routes[route] < _URLS_PER_ROUTE:
            self._routes[route] += 1
            self._reads.setdefault(url, _Read(task, record.path, headers))
        if "html" in media_type:
            page = response.content[:MAX_PAGE_BYTES].decode(errors="replace")
            self._learn_assets(task, url, page, headers, is_new=only_assets)

    def senders(
        self, skipped: Collection[str], record: _Recording, group_of: Callable[[str], int]
    ) -> list[Callable[[], None]]:
        """Return a function for each group of tasks, which requests their URLs once, except for the `skipped` ones."""
        self.results = []
        groups: dict[int, list[tuple[int, str]]] = defaultdict(list)
        for number, (url, read) in enumerate(self._reads.items()):
            if read.task not in skipped:
                groups[group_of(read.task)].append((number, url))
        return [functools.partial(self._send, urls, record) for urls in groups.values()]

    def _send(self, urls: list[tuple[int, str]], record: _Recording) -> None:
        events: list[Mapping[str, Any]] = []
        hook = EventHook()  # type: ignore[no-untyped-call]
        hook.add_listener(lambda **event: events.append(event))  # type: ignore[no-untyped-call]
        failing_seconds = 0.0
        with HttpSession("", hook, None) as session:
            session.trust_env = False
            for number, url in urls:
                read = self._reads[url]
                session.cookies.clear()
                began = time.monotonic()
                # FastHttpUser accepts any certificate, and these requests stay in a disposable cluster.
                session.get(url, name=read.name, headers=dict(read.headers), verify=False)
                sent = record(events.pop())
                is_new = url in self._of_new_pages
                self.results.append(Revisit(number, read.task, read.asset, sent, urlsplit(url).path, is_new))
                failing_seconds += 0.0 if sent.request_class == ANSWERED else time.monotonic() - began
                if failing_seconds > FAILING_SECONDS:
                    break
            close_connections(session)

    def _learn_assets(self, task: str, url: str, page: str, headers: Mapping[str, str], *, is_new: bool) -> None:
        session = {name: value for name, value in headers.items() if name.lower() in ("cookie", "host")}
        for asset in find_assets(page, url).assets:
            address = urljoin(url, asset.path)
            self._of_pages.add(address)
            if is_new:
                self._of_new_pages.add(address)
            if asset.use:
                path = asset.path.partition("?")[0]
                self._reads.setdefault(address, _Read(task, path, session, path))
