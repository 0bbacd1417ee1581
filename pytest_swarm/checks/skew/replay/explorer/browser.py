"""Starts a Chromium that can reach only the recording proxy."""

from __future__ import annotations

import contextlib
import functools
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

from playwright.async_api import BrowserContext, Error, async_playwright

from pytest_swarm.checks.skew.replay.explorer.model import BrowserJob


@contextlib.asynccontextmanager
async def confined_browser(job: BrowserJob) -> AsyncIterator[BrowserContext]:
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
            launch = functools.partial(playwright.chromium.launch, executable_path=job.browser, args=arguments)
            try:
                browser = await launch(chromium_sandbox=True)
            except Error:  # the sandbox is not available to root, or in most containers
                browser = await launch()
            context = await browser.new_context(
                accept_downloads=False,
                service_workers="block",
                locale="en-US",
                reduced_motion="reduce",
                viewport={"width": 1280, "height": 800},
            )
            await context.add_init_script(path=Path(__file__).with_name("page.js"))
            yield context
