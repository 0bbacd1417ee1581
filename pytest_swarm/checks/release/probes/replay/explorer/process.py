"""Runs the explorer in a process of its own, which can be ended at the deadline whatever a page does."""

from __future__ import annotations

import contextlib
import importlib.util
import os
import select
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import psutil

from pytest_swarm.checks.release.probes.replay.explorer.model import BrowserJob, Exploration, Login, Scope, Update
from pytest_swarm.measure.process import is_running
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.signals import defer_interrupts

BROWSERS = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")
PROGRESS_SECONDS = 1.0
_ASK_PLAYWRIGHT = (
    "import os, sys; from playwright.sync_api import sync_playwright\n"
    "with sync_playwright() as p: path = p.chromium.executable_path\n"
    "print(path if os.path.exists(path) else '')"
)


def explore(
    base_url: str, start: str, login: Login | None, scope: Scope, seconds: float, progress: Callable[[str], None]
) -> Exploration:
    """Explore the application behind the proxy at `base_url` from the path `start`, for at most `seconds`.

    `progress` gets a line at most once a second. After a failed login, the public pages are still explored. Raises an
    ExpectedError if the browser fails before it has opened a page.
    """
    deadline = time.monotonic() + seconds
    job = BrowserJob(base_url.rstrip("/"), start, login, scope, require_browser())
    result = Exploration(login_failure="the time ran out before the login had finished" if login else "")
    shown_at = 0.0
    with _browser_process(job) as (output, log):
        for update in _updates(output, log, deadline):
            if update.is_last:
                if update.error and not result.pages:
                    raise ExpectedError(f"the browser failed: {update.error}; check that {job.browser} starts")
                break
            result = update.exploration
            if update.route and time.monotonic() >= shown_at + PROGRESS_SECONDS:
                shown_at = time.monotonic()
                progress(f"{result.pages} pages, {result.actions} actions, at {update.route[:60]}")
    return result


def kill_descendants(pid: int) -> None:
    """Kill all descendants of a process. Chromium has its own process group, so a group signal would miss it."""
    with contextlib.suppress(psutil.Error):
        processes = psutil.Process(pid).children(recursive=True)
        for process in processes:
            with contextlib.suppress(psutil.Error):
                process.kill()
        deadline = time.monotonic() + 5
        while any(map(is_running, processes)) and time.monotonic() < deadline:
            time.sleep(0.01)


def require_browser() -> str:
    """Return Chromium's path. Raises an ExpectedError with an instruction if it or Playwright is missing."""
    if importlib.util.find_spec("playwright") is None:
        raise ExpectedError("exploring needs Playwright: install the extra `browser`, or `pip install playwright`")
    if path := next(filter(None, map(shutil.which, BROWSERS)), None) or _playwrights_browser():
        return path
    raise ExpectedError("exploring needs Chromium: run `playwright install chromium` or `apt-get install chromium`")


def _playwrights_browser() -> str:
    command = [sys.executable, "-P", "-c", _ASK_PLAYWRIGHT]
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout.strip()
    except subprocess.TimeoutExpired:
        return ""


@contextlib.contextmanager
def _browser_process(job: BrowserJob) -> Iterator[tuple[int, Path]]:
    """Yield the descriptor of the process's output, and the file with its errors."""
    with contextlib.ExitStack() as cleanup:
        with defer_interrupts():
            folder = tempfile.mkdtemp(prefix="swarm-explorer-")
            cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
            log = Path(folder, "errors")
            # The profile, the cache and crash reports all go to the folder. Playwright's debug log has the password.
            places = dict.fromkeys(("TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"), folder)
            inherited = {name: value for name, value in os.environ.items() if name not in ("DEBUG", "PWDEBUG")}
            with log.open("wb") as errors:
                process = subprocess.Popen(
                    [sys.executable, "-P", "-m", __name__.rpartition(".")[0], folder],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                    bufsize=0,
                    env=inherited | places,
                    start_new_session=True,
                )
            cleanup.callback(_end, process)
        assert process.stdin is not None
        assert process.stdout is not None
        with contextlib.suppress(BrokenPipeError):
            process.stdin.write(msgspec.json.encode(job) + b"\n")
        try:
            yield process.stdout.fileno(), log
        finally:
            with defer_interrupts():
                cleanup.close()


def _end(process: subprocess.Popen[bytes]) -> None:
    with process:
        kill_descendants(process.pid)
        process.kill()


def _updates(output: int, log: Path, deadline: float) -> Iterator[Update]:
    rest = b""
    while (left := deadline - time.monotonic()) > 0 and select.select([output], [], [], left)[0]:
        if not (data := os.read(output, 65536)):
            yield Update(Exploration(), error=failure_line(log.read_bytes()), is_last=True)
            return
        *lines, rest = (rest + data).split(b"\n")
        yield from (msgspec.json.decode(line, type=Update) for line in lines)
