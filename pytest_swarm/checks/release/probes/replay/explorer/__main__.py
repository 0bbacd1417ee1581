"""The browser's process: reads a BrowserJob, and writes Updates. It cleans up and ends when its input closes."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import shutil
import socket
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from playwright.async_api import BrowserContext, Error, async_playwright

from pytest_swarm.checks.release.probes.replay.explorer.model import BrowserJob, Exploration, Update
from pytest_swarm.checks.release.probes.replay.explorer.process import kill_descendants
from pytest_swarm.checks.release.probes.replay.explorer.walk import Walk


def _report(update: Update) -> None:
    os.write(sys.stdout.fileno(), msgspec.json.encode(update) + b"\n")


def _end_with_parent(folder: str) -> None:
    """Wait until the input closes, and then clean up in place of the parent, which may have been killed."""
    os.read(sys.stdin.fileno(), 1)
    kill_descendants(os.getpid())
    shutil.rmtree(folder, ignore_errors=True)
    os._exit(1)


@contextlib.asynccontextmanager
async def _confined_browser(job: BrowserJob) -> AsyncIterator[BrowserContext]:
    """Start a Chromium that can reach only the recording proxy."""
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


async def _run(job: BrowserJob) -> None:
    async with _confined_browser(job) as context:
        await Walk(job, context, _report).run()
        _report(Update(Exploration(), is_last=True))


def main() -> None:
    job = msgspec.json.decode(sys.stdin.buffer.readline(), type=BrowserJob)
    # Not a daemon: the process stays until the parent has found the browser among its descendants.
    threading.Thread(target=_end_with_parent, args=(sys.argv[1],)).start()
    try:
        asyncio.run(_run(job))
    except Exception as error:  # noqa: BLE001
        _report(Update(Exploration(), error=str(error).partition("\n")[0] or type(error).__name__, is_last=True))


if __name__ == "__main__":
    main()
