"""The browser's process: reads a BrowserJob, and writes Updates. It cleans up and ends when its input closes."""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import threading

import msgspec

from pytest_swarm.checks.skew.replay.explorer.browser import confined_browser
from pytest_swarm.checks.skew.replay.explorer.model import BrowserJob, Exploration, Update
from pytest_swarm.checks.skew.replay.explorer.process import kill_descendants
from pytest_swarm.checks.skew.replay.explorer.walk import Walk


def _report(update: Update) -> None:
    os.write(sys.stdout.fileno(), msgspec.json.encode(update) + b"\n")


def _end_with_parent(folder: str) -> None:
    """Wait until the input closes, and then clean up in place of the parent, which may have been killed."""
    os.read(sys.stdin.fileno(), 1)
    kill_descendants(os.getpid())
    shutil.rmtree(folder, ignore_errors=True)
    os._exit(1)


async def _run(job: BrowserJob) -> None:
    async with confined_browser(job) as context:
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
