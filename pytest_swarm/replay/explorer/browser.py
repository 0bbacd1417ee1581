"""Starts a Chromium that can reach only the application, and checks each request before it is sent."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from playwright.async_api import BrowserContext, CDPSession, Error, async_playwright

from pytest_swarm.replay.explorer.danger import SAFE_METHODS, is_dangerous_request
from pytest_swarm.replay.explorer.model import Job
from pytest_swarm.replay.explorer.routes import is_same_origin

MAX_RESPONSE_BYTES = 5_000_000
_SKIPPED = ("Image", "Font", "Media", "EventSource", "Ping")
_CHECKED = ("Document", "XHR", "Fetch", "Other")


class Guard:
    """The last check of a request, after scripts and redirects have had their say.

    It uses the DevTools protocol, because Playwright's own routing turns off the cache and does not see redirects.
    """

    def __init__(self, job: Job) -> None:
        self._job = job
        self.is_login: Callable[[str], bool] | None = None
        """While a login form is submitted: whether a write with this body is part of it."""
        self.wants_basic_auth = False

    async def watch(self, session: CDPSession) -> None:
        async def decide(event: dict[str, Any]) -> None:
            is_response = "responseStatusCode" in event or "responseErrorReason" in event
            is_allowed = self._accepts(event) if is_response else self._allows(event)
            with contextlib.suppress(Error):  # the page may have cancelled the request
                if is_allowed:
                    await session.send("Fetch.continueRequest", {"requestId": event["requestId"]})
                else:
                    await session.send("Fetch.failRequest", {"requestId": event["requestId"], "errorReason": "Aborted"})

        session.on("Fetch.requestPaused", decide)
        patterns = [{"resourceType": each} for each in (*_SKIPPED, *_CHECKED)]
        patterns += [{"resourceType": each, "requestStage": "Response"} for each in _CHECKED]
        await session.send("Fetch.enable", {"patterns": patterns})

    def _allows(self, event: dict[str, Any]) -> bool:
        method, url, body = (event["request"].get(key, "") for key in ("method", "url", "postData"))
        if event["resourceType"] in _SKIPPED or not is_same_origin(url, self._job.base_url):
            return False
        if method not in SAFE_METHODS and self.is_login is not None and self.is_login(body):
            return True
        return (self._job.allow_writes or method in SAFE_METHODS) and not is_dangerous_request(method, url, body)

    def _accepts(self, event: dict[str, Any]) -> bool:
        headers = {each["name"].lower(): each["value"] for each in event.get("responseHeaders", ())}
        if event.get("responseStatusCode") == 401 and headers.get("www-authenticate", "").lower().startswith("basic"):
            self.wants_basic_auth = True
        length = headers.get("content-length", "")
        return not length.isdecimal() or int(length) <= MAX_RESPONSE_BYTES


@contextlib.asynccontextmanager
async def confined_browser(job: Job, guard: Guard) -> AsyncIterator[BrowserContext]:
    application = urlsplit(job.base_url)
    # Traffic to any other address, the browser's own too, goes to a proxy that refuses it: a port that does not listen.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        arguments = [
            f"--proxy-server=127.0.0.1:{closed.getsockname()[1]}",
            f"--proxy-bypass-list=<-loopback>;{application.netloc}",
            f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE {application.hostname}",
            "--force-webrtc-ip-handling-policy=disable_non_proxied_udp",
            "--webrtc-ip-handling-policy=disable_non_proxied_udp",
            "--disable-remote-fonts",
            "--disable-gpu",
            "--disable-quic",
        ]
        async with async_playwright() as playwright:
            browser = await playwright.chromium.launch(executable_path=job.browser, args=arguments)
            await guard.watch(await browser.new_browser_cdp_session())
            context = await browser.new_context(
                accept_downloads=False,
                service_workers="block",
                locale="en-US",
                reduced_motion="reduce",
                viewport={"width": 1280, "height": 800},
            )
            await context.add_init_script(path=Path(__file__).with_name("page.js"))
            if not job.allow_writes:
                # A WebSocket's messages may be writes. With a handler, the page's socket is connected to nothing.
                await context.route_web_socket("**/*", lambda _: None)
            yield context
