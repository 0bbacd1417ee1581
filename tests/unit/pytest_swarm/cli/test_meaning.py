"""`watch` with assets that browsers reject, with very many assets, and with data that changes without a deploy."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.visited_server import Reply, visited_server

pytestmark = pytest.mark.integration

KEY = "OpenSesameQuietly"
JAVASCRIPT = (200, "text/javascript", "x")


def watch(
    script: Callable[[str], Reply], *options: str, after: str = "1s", deploy: str = "touch new"
) -> tuple[int, dict[str, Any], Counter[str]]:
    with visited_server(script) as server:
        url = f"http://127.0.0.1:{server.port}/"
        status = main(["watch", url, "--rate", "40", "--after", after, *options, "--", "sh", "-c", deploy])
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return status, run, server.seen


def test_assets_that_browsers_reject_since_the_deploy_are_lost(capfd: pytest.CaptureFixture[str]) -> None:
    def script(path: str) -> Reply:
        is_new = Path("new").exists()
        if path == "/app.mjs":
            Path("again" if Path("once").exists() else "once").touch()
        if path != "/":
            return JAVASCRIPT if path.endswith(".js") else (200, "text/plain", "x")
        # The stylesheet had the wrong media type before, too, under another name.
        page = f'<!doctype html><link rel=stylesheet href="/site.{is_new}.css"><img src="/{KEY}/a.png;jsessionid=7">'
        broken = '<script type=module src=/app.mjs></script><script src=/lib.js integrity="sha384-AAAA"></script>'
        return 200, "text/html", page + (broken if is_new else "<script src=/lib.js></script>")

    # The deploy lasts for a whole visit of the new page, which takes seconds on a busy machine.
    deploy = "touch new; for _ in $(seq 600); do [ -e again ] && break; sleep 0.1; done"
    status, run, seen = watch(script, "--assets", "-H", f"X-Key: {KEY}", deploy=deploy)

    output = unwrapped(*capfd.readouterr())
    assert (status, list(run["kinds"])) == (1, ["http-error-rejected"])
    # The load may end between the two scripts of a visit.
    assert 2 * seen["/app.mjs"] - run["lost"] in (0, 1)
    assert (
        "/app.mjs: response that browsers reject (the response is a module, but its media type is not JavaScript)"
        in output
    )
    assert (
        "/lib.js: response that browsers reject (the response does not match the integrity hash in the page)" in output
    )
    assert "browsers reject /site.False.css from the start, so this is not counted: it is a stylesheet" in output
    records = next(Path("swarm-report").rglob("requests.jsonl")).read_text()
    assert '"/*/a.png?' in records
    assert KEY not in records


@pytest.mark.soak
def test_all_assets_of_a_long_page_take_turns(capfd: pytest.CaptureFixture[str]) -> None:
    def script(path: str) -> Reply:
        if path == "/":
            return (
                200,
                "text/html",
                f"version {Path('new').exists()}" + "".join(f"<img src=/{n}.png>" for n in range(3000)),
            )
        return (404, "", "") if path == "/60.png" else (200, "image/png", "x")

    _, run, seen = watch(script, "--assets", after="2s")

    assert seen["/60.png"] > 0
    assert run["lost"] == 0
    note = "the page exceeds the limit of 2000 assets: the others were not requested"
    assert note in run["unproven"]
    assert f"warning: {note}" in unwrapped(capfd.readouterr().err)


def test_another_value_is_a_change_but_no_proof_of_an_update(capfd: pytest.CaptureFixture[str]) -> None:
    watch(lambda _: (200, "application/json", json.dumps({"offer": "hats" if Path("new").exists() else "socks"})))

    output = unwrapped(*capfd.readouterr())
    assert "the only detected change is in the response bodies" in output
    assert 'changed for clients: / has another value in "offer"' in output
