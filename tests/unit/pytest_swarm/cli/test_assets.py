"""Assets during an update: each request for one that only the other version has is counted once."""

from __future__ import annotations

import itertools
import json
import re
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.visited_server import Reply, visited_server

PAGE = """<script src="/app.{version}.js?key=secret"></script>
<link rel="stylesheet" href="/site.css"><img src="/gone.png">
<script src="https://other.invalid/lib.js"></script><img src="http://127.0.0.1:1/other-port.png">"""
UNTIL_SERVED = "for _ in $(seq 600); do [ -e served ] || sleep 0.1; done"


class Shop:
    """A service whose versions each have a script of their own; after the update the page is new at once.

    The first `late` requests for the new script reach the old version, which returns its front page, as many do.
    A shop that `forgets` no longer serves the old script.
    """

    def __init__(self, late: int, *, forgets: bool = False) -> None:
        self._late = itertools.repeat(None, late)
        self._forgets = forgets
        self.turned_away: Counter[str] = Counter()

    def __call__(self, target: str) -> Reply:
        path, _, _ = target.partition("?")
        version = 2 if Path("begun").exists() else 1
        page = (200, "text/html; charset=utf-8", PAGE.format(version=version))
        if path == "/":
            return page
        if (
            path == "/site.css"
            or (path == "/app.1.js" and not (self._forgets and version == 2))
            or (path == "/app.2.js" and next(self._late, self) is self)
        ):
            if path == "/app.2.js":
                Path("served").touch()
            return 200, "text/plain", "x"
        self.turned_away[path] += 1
        # The first request may belong to a page that had just been received; the second is the open tab's.
        if self.turned_away["/app.1.js"] > 1:
            Path("missed").touch()
        return page if path == "/app.2.js" else (404, "text/plain", "none")


def watch(
    script: Callable[[str], Reply], *options: str, wait: str = "sleep 1.5"
) -> tuple[int, dict[str, Any], Counter[str]]:
    with visited_server(script) as server:
        arguments = ["--after", "1s", "--rate", "20", "--assets", *options]
        url = f"http://127.0.0.1:{server.port}/"
        status = main(["watch", url, *arguments, "--", "sh", "-c", f"touch begun; {wait}"])
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return status, run, server.seen


@pytest.mark.integration
def test_a_script_that_the_old_version_lacks_is_a_loss_of_its_own_kind(capfd: pytest.CaptureFixture[str]) -> None:
    shop = Shop(late=3)
    status, run, seen = watch(shop, "--contains", "<script", wait=UNTIL_SERVED)

    assert shop.turned_away["/app.2.js"] == 3
    assert run["kinds"] == {"http-error-missing-file": 3}
    assert status == 1
    # A link that was broken before is not a loss, and no other host is contacted.
    assert shop.turned_away["/gone.png"] > 0
    assert set(seen) == {"/", "/app.1.js?key=secret", "/app.2.js?key=secret", "/site.css", "/gone.png"}
    assert run["sent"] == seen.total() - shop.turned_away["/gone.png"]
    note = "already missing before the change, and not counted: /gone.png"
    assert note in run["unproven"]
    records = next(Path("swarm-report").rglob("requests.jsonl")).read_text()
    assert len(set(re.findall(r'"/app\.[12]\.js\?[0-9a-f]{8}"', records))) == 2
    assert "secret" not in records
    output, stderr = capfd.readouterr()
    assert ", missing 3 times\n" in output
    assert f"warning: {note}\n" in stderr
    # No request for the page itself was lost.
    assert "clients with" not in output
    assert "; the page's assets; no other host is contacted\n" in stderr


@pytest.mark.integration
def test_the_deploy_waits_until_the_first_pages_assets_are_known() -> None:
    shop = Shop(late=0)

    def with_slow_stylesheet(target: str) -> Reply:
        if target == "/site.css" and not shop.turned_away:
            time.sleep(3)
        return shop(target)

    status, run, _ = watch(with_slow_stylesheet, wait="sleep 1")

    assert (status, run["lost"]) == (0, 0)
    assert "already missing before the change, and not counted: /gone.png" in run["unproven"]


@pytest.mark.integration
def test_a_tab_that_was_left_open_lacks_the_old_script_permanently(capfd: pytest.CaptureFixture[str]) -> None:
    shop = Shop(late=0, forgets=True)
    status, run, _ = watch(shop, wait=UNTIL_SERVED.replace("served", "missed"))

    gone = shop.turned_away["/app.1.js"]
    # Once a second, plus once for each old page that was just received.
    assert 1 <= run["kinds"]["http-error-missing-old-file"] <= gone <= 5
    assert run["lost"] == gone
    assert status == 1
    expected = "pages that were opened before the deploy could not load these assets until the end: /app.1.js fix "
    assert expected in unwrapped(capfd.readouterr().out)


@pytest.mark.soak
def test_assets_of_a_compressed_page_that_are_always_there_are_no_loss() -> None:
    status, run, seen = watch(Shop(late=0), "-H", "Accept-Encoding: gzip")

    assert (status, run["lost"]) == (0, 0)
    assert seen["/app.2.js?key=secret"] > 0


def test_pages_that_cannot_be_read_are_refused(capfd: pytest.CaptureFixture[str]) -> None:
    arguments = ["--assets", "-H", "accept-encoding: gzip, zstd;q=0.5"]

    assert main(["watch", "http://127.0.0.1:1/", *arguments, "--", "true"]) != 0
    assert "--assets cannot read pages in zstd: remove it from Accept-Encoding\n" in capfd.readouterr().err
