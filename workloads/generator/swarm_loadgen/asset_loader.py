"""Loads the assets of a page now and then, one after another, as a browser without a cache does."""

from __future__ import annotations

import dataclasses
import functools
import time
from collections.abc import Sequence

import gevent

from swarm_loadgen.assessment import Response
from swarm_loadgen.assets import Asset, PageAssets, assets_of
from swarm_loadgen.browser_rules import integrity_fault, media_type_fault, redirect_fault
from swarm_loadgen.content import Recent
from swarm_loadgen.http_client import SingleShotClient
from swarm_loadgen.reading_limits import MANY_ASSETS, MOST_PAGE_BYTES
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, MISSING_FILE, MISSING_OLD_FILE, ClientRecord
from swarm_loadgen.run import Run
from swarm_loadgen.server_text import safe_path
from swarm_loadgen.shapes import UNDECODABLE

_PAUSE_SECONDS = 0.2
"""Between two visits: they find a mixture of versions within a second, and are no second load."""
_TAB_SECONDS = 1.0
"""Between two rounds of the tab that was left open: one missing asset is not a hundred losses."""
_PARSE_PAUSE_SECONDS = 0.001
_PER_VISIT = 50
_IN_EVERY_VISIT = 25
"""Of a page with more assets than a visit loads, these come first. The others take turns."""
_MISSING = (404, 410)
_NAMED_BY = {MISSING_FILE: "which the page names", MISSING_OLD_FILE: "which the page named that was open before"}


class Visitor:
    """One visitor of the pages that a load gets. The first page stays open in another tab, and needs its assets."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._client = run.clients.new(is_for_files=True)
        self._is_busy = False
        self._next = 0.0
        self._open_tab: Sequence[Asset] | None = None
        """The assets of the first page."""
        self._unchecked: set[str] = set()
        """The paths of those that were not requested yet."""
        self._next_in_tab = 0.0
        self._visits = 0
        self._last_visit: dict[str, int] = {}
        """When each path was last requested."""
        self._last_page: tuple[object, PageAssets] = (None, PageAssets())
        self._integrity = Recent[str]()

    def see(self, page: SingleShotClient) -> None:
        """Load the assets of the page that this client has received, unless the last visit goes on."""
        response = page.response
        if self._is_busy or time.monotonic() < self._next or response is None or not _is_page(response):
            return
        self._is_busy = True
        gevent.spawn(self._visit, response)

    def _visit(self, response: Response) -> None:
        try:
            self._visits += 1
            page = self._assets_of(response)
            if self._open_tab is None:
                self._open_tab = page.assets
                self._unchecked = {each.path for each in page.assets}
            if page.mixed_content and (number := self._run.budget.take()) is not None:
                # A browser sends no request for it, and the page's record is written: a second request takes the loss.
                self._run.load_file(self._client, number, response.path, self._judge_page)
            self._load(page.assets, MISSING_FILE, page)
            named = {each.path for each in page.assets}
            old = [each for each in self._open_tab if each.path not in named]
            if time.monotonic() >= self._next_in_tab:
                self._load(old, MISSING_OLD_FILE, page)
                self._next_in_tab = time.monotonic() + _TAB_SECONDS
            self._last_visit = {each.path: self._last_visit.get(each.path, 0) for each in (*page.assets, *old)}
        finally:
            self._next = time.monotonic() + _PAUSE_SECONDS
            self._is_busy = False

    def _assets_of(self, response: Response) -> PageAssets:
        body = response.open_body()
        policy = ", ".join(response.headers.get_all("Content-Security-Policy", []))
        if self._last_page[0] != (body.key, policy):
            text = body.text(body.content(is_required=True).data[:MOST_PAGE_BYTES])
            pause = functools.partial(gevent.sleep, _PARSE_PAUSE_SECONDS)
            self._last_page = (body.key, policy), assets_of(text, self._run.address, policy, pause)
        return self._last_page[1]

    def _load(self, assets: Sequence[Asset], lack: str, page: PageAssets) -> None:
        if len(assets) > _PER_VISIT:
            waiting = sorted(assets[_IN_EVERY_VISIT:], key=lambda each: self._last_visit.get(each.path, 0))
            assets = [*assets[:_IN_EVERY_VISIT], *waiting[: _PER_VISIT - _IN_EVERY_VISIT]]
        for asset in assets:
            number = self._run.budget.take()
            if number is None:
                return
            self._last_visit[asset.path] = self._visits
            self._run.load_file(self._client, number, asset.path, functools.partial(self._judge, asset, lack, page))

    def _judge_page(self, record: ClientRecord) -> None:
        response = self._client.response
        if record.request_class == ANSWERED and response and (use := self._assets_of(response).mixed_content):
            _reject(record, f"names a {use} at an http:// URL, which is mixed content")

    def _judge(self, asset: Asset, lack: str, page: PageAssets, record: ClientRecord) -> None:
        """A missing asset is a loss of its own kind: the page came from a version that has it."""
        path, mark, query_hash = record.path.partition("?")
        shown = safe_path(path, self._run.mask)
        record.path = shown + mark + query_hash
        response = self._client.response
        if record.status in _MISSING:
            record.error, record.detail = lack, f"status {record.status} for {shown}, {_NAMED_BY[lack]}"
        elif record.request_class == ANSWERED and response is not None:
            if _is_page(response):
                # Many servers return their front page for any unknown path.
                record.request_class, record.error = HTTP_ERROR, lack
                record.detail = f"status {record.status} with a page instead of {shown}, {_NAMED_BY[lack]}"
            elif record.shape and record.shape.rejected != UNDECODABLE:
                # This replaces the CORS check: an asset has the origin of its page.
                _reject(record, self._fault(asset, response))
        if page.has_more:
            record.reading_limit = MANY_ASSETS
        if asset.path in self._unchecked and record.status is not None:
            self._unchecked.remove(asset.path)
            if self._visits > 1 or (record.shape and record.shape.rejected):
                record.is_baseline = True

    def _fault(self, asset: Asset, response: Response) -> str:
        if response.status != 200:
            url = "/".join(self._run.address.split("/")[:3]) + asset.path
            return redirect_fault(url, "GET", response.status, response.headers, response.cookie, use=asset.use)
        fault = media_type_fault(asset.use, response.headers, is_quirks_mode=asset.is_quirks_mode)
        if fault or not asset.integrity or not response.is_complete:
            return fault
        body = response.open_body()
        key = (body.key, asset.integrity)
        if (known := self._integrity.get(key)) is not None:
            return known
        content = body.content(is_required=True)
        return "" if content.limit else self._integrity.keep(key, integrity_fault(asset.integrity, content.data))


def _is_page(response: Response) -> bool:
    return "html" in response.headers.get("Content-Type", "")


def _reject(record: ClientRecord, reason: str) -> None:
    if record.shape is not None and record.shape.rejected != reason:
        record.shape = dataclasses.replace(record.shape, rejected=reason)
