"""Loads the assets of a page periodically, one after another, as a browser without a cache does."""

from __future__ import annotations

import dataclasses
import functools
import re
import time
from collections.abc import Callable, Sequence

import gevent

from swarm_loadgen.assessment import Response
from swarm_loadgen.assets import Asset, PageAssets, find_assets
from swarm_loadgen.browser_rules import integrity_rejection, media_type_rejection, redirect_rejection
from swarm_loadgen.config import FIRST_VISIT_FILE
from swarm_loadgen.content import BodyCache
from swarm_loadgen.masking import Mask
from swarm_loadgen.reading_limits import MANY_ASSETS, MAX_PAGE_BYTES
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, MISSING_ASSET, MISSING_OLD_ASSET, ClientRecord
from swarm_loadgen.run import Run
from swarm_loadgen.server_text import keyed_hash, safe_path
from swarm_loadgen.shapes import UNDECODABLE

_VISIT_PAUSE_SECONDS = 0.2
"""Short enough to detect version skew within a second, long enough to add little load."""
_OPEN_TAB_PAUSE_SECONDS = 1.0
"""Keeps one missing asset of the open tab from counting as a hundred losses."""
_PARSE_PAUSE_SECONDS = 0.001
_PER_VISIT = 50
_IN_EVERY_VISIT = 25
"""If a page has over _PER_VISIT assets, every visit loads this many of the first, and the rest take turns."""
_MISSING_STATUSES = (404, 410)
_REFERRER = {MISSING_ASSET: "an asset of the page", MISSING_OLD_ASSET: "an asset of the page that was already open"}


class AssetLoader:
    """Simulates one visitor. The first page stays open in another tab, which keeps requesting its assets."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._client = run.clients.new(for_assets=True)
        self._first_visit = run.results / FIRST_VISIT_FILE
        self._is_busy = False
        self._next_visit = self._next_open_tab = 0.0
        self._open_tab: Sequence[Asset] | None = None
        self._unchecked: set[str] = set()
        """The paths of the open tab's assets that have had no response yet."""
        self._visits = 0
        self._last_visit: dict[str, int] = {}
        """The visit in which each path was last requested."""
        self._last_page: tuple[object, PageAssets] = (None, PageAssets())
        self._integrity = BodyCache[str]()

    def visit(self, response: Response | None) -> None:
        """Start to load the assets of a page, unless the last visit is too recent."""
        if not self._is_busy and time.monotonic() >= self._next_visit and response and _is_page(response):
            self._is_busy = True
            if not self._visits:
                self._first_visit.touch()
            gevent.spawn(self._visit, response)

    def _visit(self, response: Response) -> None:
        try:
            self._visits += 1
            page = self._assets_of(response)
            paths = {asset.path for asset in page.assets}
            if self._open_tab is None:
                self._open_tab = page.assets
                self._unchecked = set(paths)
            if page.mixed_content:
                # Browsers block mixed content. The page's record is already written, so request it again for the loss.
                self._get(response.path, self._check_page)
            self._load(page.assets, MISSING_ASSET, page)
            old = [asset for asset in self._open_tab if asset.path not in paths]
            if time.monotonic() >= self._next_open_tab:
                self._load(old, MISSING_OLD_ASSET, page)
                self._next_open_tab = time.monotonic() + _OPEN_TAB_PAUSE_SECONDS
            self._last_visit = {asset.path: self._last_visit.get(asset.path, 0) for asset in (*page.assets, *old)}
        finally:
            if self._visits == 1:
                self._first_visit.unlink(missing_ok=True)
            self._next_visit = time.monotonic() + _VISIT_PAUSE_SECONDS
            self._is_busy = False

    def _assets_of(self, response: Response) -> PageAssets:
        body = response.open_body()
        policy = ", ".join(response.headers.get_all("Content-Security-Policy", []))
        if self._last_page[0] != (body.key, policy):
            text = body.text(body.content(is_required=True).data[:MAX_PAGE_BYTES])
            pause = functools.partial(gevent.sleep, _PARSE_PAUSE_SECONDS)
            self._last_page = (body.key, policy), find_assets(text, self._run.url, policy, pause)
        return self._last_page[1]

    def _load(self, assets: Sequence[Asset], missing_error: str, page: PageAssets) -> None:
        if len(assets) > _PER_VISIT:
            waiting = sorted(assets[_IN_EVERY_VISIT:], key=lambda asset: self._last_visit.get(asset.path, 0))
            assets = [*assets[:_IN_EVERY_VISIT], *waiting[: _PER_VISIT - _IN_EVERY_VISIT]]
        for asset in assets:
            self._last_visit[asset.path] = self._visits
            self._get(asset.path, functools.partial(self._check_asset, asset, missing_error, page))

    def _get(self, path: str, check: Callable[[ClientRecord], None]) -> None:
        if (number := self._run.budget.take()) is not None:
            self._run.get(self._client, number, path, _reported_path(path, self._run.request.mask), check)

    def _check_page(self, record: ClientRecord) -> None:
        response = self._client.response
        if record.request_class == ANSWERED and response and (use := self._assets_of(response).mixed_content):
            _reject(record, f"loads a {use} from an http:// URL, which is mixed content")

    def _check_asset(self, asset: Asset, missing_error: str, page: PageAssets, record: ClientRecord) -> None:
        """Check an asset's response. A missing asset has its own error: it is a sign of version skew."""
        described = f"{record.path.partition('?')[0]}, {_REFERRER[missing_error]}"
        response = self._client.response
        if record.status in _MISSING_STATUSES:
            record.error = missing_error
            record.detail = f"status {record.status} for {described}"
        elif record.request_class == ANSWERED and response is not None:
            if _is_page(response):
                # Many servers return their front page for any unknown path.
                record.request_class = HTTP_ERROR
                record.error = missing_error
                record.detail = f"status {record.status} with a page instead of {described}"
            elif record.shape and record.shape.rejected != UNDECODABLE:
                # This replaces the CORS check: an asset has the origin of its page.
                _reject(record, self._rejection(asset, response))
        if page.has_more:
            record.reading_limit = MANY_ASSETS
        if asset.path in self._unchecked and record.status is not None:
            self._unchecked.remove(asset.path)
            if self._visits > 1 or (record.shape and record.shape.rejected):
                record.is_baseline = True

    def _rejection(self, asset: Asset, response: Response) -> str:
        """Return why a browser would reject the asset; empty if it would not."""
        if response.status != 200:
            url = self._run.origin + asset.path
            return redirect_rejection(url, "GET", response.status, response.headers, response.cookie, use=asset.use)
        fault = media_type_rejection(asset.use, response.headers, is_quirks_mode=asset.is_quirks_mode)
        if fault or not asset.integrity or not response.is_complete:
            return fault
        body = response.open_body()
        key = (body.key, asset.integrity)
        if (known := self._integrity.get(key)) is not None:
            return known
        content = body.content(is_required=True)
        return "" if content.limit else self._integrity.keep(key, integrity_rejection(asset.integrity, content.data))


def _reported_path(path: str, mask: Mask) -> str:
    """Return a path without secrets. A keyed hash replaces what is hidden, so that assets remain distinct."""
    # Masked before it is split, because a secret may contain the separators.
    shown = safe_path(re.split("[?;]", mask(path), maxsplit=1)[0], mask)
    return path if shown == path.removesuffix("?") else f"{shown}?{keyed_hash(path.encode(errors='replace'))}"


def _is_page(response: Response) -> bool:
    return "html" in response.headers.get("Content-Type", "")


def _reject(record: ClientRecord, reason: str) -> None:
    if record.shape is not None and record.shape.rejected != reason:
        record.shape = dataclasses.replace(record.shape, rejected=reason)
