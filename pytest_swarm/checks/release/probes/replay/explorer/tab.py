"""One browser tab: opens pages, clicks, and waits until the page has come to rest."""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import dataclass
from typing import Any

import msgspec
from playwright.async_api import BrowserContext, Dialog, Error, Page, Request, Response

from pytest_swarm.checks.release.probes.replay.explorer.gate import PHASE_HEADER, WalkPhase
from pytest_swarm.checks.release.probes.replay.explorer.model import BrowserJob, Survey
from pytest_swarm.checks.release.probes.replay.markers import new_marker
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.crawl.addresses import is_same_origin, route_of
from swarm_loadgen.crawl.danger import is_dangerous_text
from swarm_loadgen.crawl.elements import PageControl

SETTLE_SECONDS = 8.0
POLL_SECONDS = 2.0
"""How long a script's GET is waited for. A slower one is treated as a long poll."""
BODY_SECONDS = 0.3
"""The wait for the body of a script's request: it never ends if it is a stream, or if the script does not read it."""
START_SECONDS = 25.0
"""The limit while a page is blank, as while a single-page application starts."""
BLANK_SECONDS = 2.0
"""How long a blank page may be idle. The first page gets longer, because all else depends on it."""
UPLOAD_SECONDS = 1.5
"""How long a script may prepare a chosen file, such as its preview, before it sends it."""
LOAD_SECONDS = 30.0
CALL_SECONDS = 15.0
QUIET_MILLISECONDS = 600
MAX_ROUNDS = 6
"""How often a page may send further requests before it counts as loaded: some never stop."""
MAX_WAITS = 3


@dataclass(frozen=True)
class TabExchange:
    method: str
    route: str
    status: int
    is_page: bool

    @property
    def is_write(self) -> bool:
        return self.method not in SAFE_METHODS


class Tab:
    def __init__(self, context: BrowserContext, job: BrowserJob) -> None:
        self.context = context
        self._job = job
        self.headers: dict[str, str] = {}
        self.wants_basic_auth = False
        self.other_origins: set[str] = set()
        """The addresses outside the application that scripts tried to call."""
        self._page: Page | None = None
        self._in_flight: dict[Request, float] = {}
        """The time until which each request is waited for."""
        self._endless: set[str] = set()
        """The routes of streams and long polls, which are waited for only once."""
        self._started = self._pages = 0
        self._has_shown = False
        self.exchanges: list[TabExchange] = []
        """The responses to the latest `open`, `fill` or `click`."""
        self.survey = Survey()

    async def _begin(self, phase: WalkPhase) -> None:
        self.exchanges = []
        self.wants_basic_auth = False
        await self.context.set_extra_http_headers({**self.headers, PHASE_HEADER: phase})

    async def open(self, url: str, phase: WalkPhase) -> Survey:
        page = self._page or await self._new_page()
        await self._begin(phase)
        self.survey = Survey()
        self._in_flight.clear()
        try:
            if page.url == url and "#" in url:
                await page.reload(wait_until="commit")
            else:
                await page.goto(url, wait_until="commit")
        except Error as error:
            if "Download is starting" in error.message or "ERR_ABORTED" in error.message:
                return self.survey
            # Chromium is about to show its error page, which would interrupt the next navigation.
            with contextlib.suppress(Error):
                await page.wait_for_url("chrome-error://**", wait_until="commit", timeout=1000)
            if not self.exchanges:
                raise
            return self.survey
        return await self.settle()

    async def fill(self, entries: dict[int, str], *, may_upload: bool = False) -> Survey:
        self.exchanges = []
        started = self._started
        await self._call("fill", list(entries.items()))
        deadline = time.monotonic() + UPLOAD_SECONDS
        while may_upload and started == self._started and time.monotonic() < deadline:
            await asyncio.sleep(0.02)
        return await self.settle()

    async def click(self, control: PageControl, phase: WalkPhase = WalkPhase.BROWSING) -> Survey:
        await self._begin(phase)
        await self._call("click", control.index)
        return await self.settle()

    async def settle(self) -> Survey:
        """Wait until the page is at rest, and survey it.

        A page that arrives late in the wait, as after a slow login, gets a wait of its own. Otherwise it would count as
        explored before its links exist. Raises TimeoutError if the page is still loading after the last wait.
        """
        assert self._page is not None
        for _ in range(MAX_WAITS):
            async with asyncio.timeout(LOAD_SECONDS):
                while await self._call("isLoading"):
                    await asyncio.sleep(0.02)
            pages = self._pages
            is_at_rest = await self._wait_for_rest()
            if (text := await self._call("survey")) and (is_at_rest or pages == self._pages):
                break
        if not text and pages != self._pages:
            raise TimeoutError
        self.survey = msgspec.json.decode(text, type=Survey) if text else Survey()
        return self.survey

    async def _wait_for_rest(self) -> bool:
        """Wait until no request is in flight and the document has stopped changing. Return False at the limit."""
        began = active_at = time.monotonic()
        rounds = 0
        is_blank = not self._has_shown
        is_at_rest = False
        while not is_at_rest and (now := time.monotonic()) < began + (START_SECONDS if is_blank else SETTLE_SECONDS):
            if any(now < until for until in self._in_flight.values()):
                active_at = now
                await asyncio.sleep(0.01)
                continue
            started = self._started
            is_blank = await self._call("quiet", QUIET_MILLISECONDS)
            if started != self._started or is_blank is None:
                active_at = time.monotonic()
                rounds += not is_blank
                is_at_rest = rounds >= MAX_ROUNDS
            else:
                is_at_rest = not is_blank or now > active_at + (BLANK_SECONDS if self._has_shown else SETTLE_SECONDS)
        self._has_shown = True
        overdue = [request for request, until in self._in_flight.items() if until <= time.monotonic()]
        for request in overdue:
            if request.resource_type != "document" and request.timing["responseStart"] < 0:
                self._endless.add(route_of(request.url))
        return is_at_rest

    async def discard(self) -> None:
        """Close a page that hangs or has crashed. The next `open` creates a new one."""
        page = self._page
        self._page = None
        self.survey = Survey()
        if page is not None:
            with contextlib.suppress(Error, TimeoutError):
                async with asyncio.timeout(3):
                    await page.close()

    async def _call(self, function: str, argument: object = None) -> Any:
        """Call a function of page.js. Return None if the page navigated meanwhile."""
        assert self._page is not None
        try:
            async with asyncio.timeout(CALL_SECONDS):  # evaluate has no timeout of its own
                return await self._page.evaluate(f"argument => window.__explorer?.{function}(argument)", argument)
        except Error as error:
            if "context was destroyed" not in error.message:
                raise
            return None

    async def _new_page(self) -> Page:
        page = self._page = await self.context.new_page()
        page.on("request", self._on_request)
        page.on("response", self._on_response)
        page.on("requestfinished", self._on_end)
        page.on("requestfailed", self._on_end)
        page.on("dialog", self._on_dialog)
        page.on("popup", _on_popup)
        return page

    def _on_request(self, request: Request) -> None:
        if request.resource_type in ("xhr", "fetch") and not is_same_origin(request.url, self._job.base_url):
            self.other_origins.add(request.url.partition("?")[0])
        is_endless = request.method == "GET" and route_of(request.url) in self._endless
        if request.resource_type in ("document", "script", "stylesheet", "xhr", "fetch") and not is_endless:
            may_poll = request.method == "GET" and request.resource_type in ("xhr", "fetch")
            self._in_flight[request] = time.monotonic() + (POLL_SECONDS if may_poll else SETTLE_SECONDS)
            self._started += 1

    def _on_response(self, response: Response) -> None:
        request = response.request
        self.wants_basic_auth |= response.headers.get("www-authenticate", "").lower().startswith("basic")
        is_dropped = request.resource_type == "document" and response.status == 204
        if request.resource_type in ("document", "xhr", "fetch") and not is_dropped:
            is_page = request.resource_type == "document" and request.frame.parent_frame is None
            self.exchanges.append(TabExchange(request.method, route_of(request.url), response.status, is_page))
            if is_page:  # the requests of the page before it may never report their end
                self._pages += 1
                self._in_flight = {pending: until for pending, until in self._in_flight.items() if pending is request}
            elif request.resource_type != "document" and request in self._in_flight:
                self._in_flight[request] = time.monotonic() + BODY_SECONDS

    def _on_end(self, request: Request) -> None:
        self._in_flight.pop(request, None)
        if request.failure is None:
            self._endless.discard(route_of(request.url))  # it was only slow

    async def _on_dialog(self, dialog: Dialog) -> None:
        may_accept = self._job.scope.allow_writes and not is_dangerous_text(dialog.message)
        with contextlib.suppress(Error):
            # Dismissing `beforeunload` would keep the tab on its page.
            if may_accept or dialog.type == "beforeunload":
                await dialog.accept(dialog.default_value or new_marker())
            else:
                await dialog.dismiss()


async def _on_popup(page: Page) -> None:
    with contextlib.suppress(Error):
        await page.close()
