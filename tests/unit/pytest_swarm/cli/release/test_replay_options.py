"""`watch` with a recording, and the options that select one."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

TESTS = """
import os, urllib.request
for path, body in (("/account", None), ("/pay", b"card=otter-swims-far")):
    request = urllib.request.Request(os.environ["BASE_URL"] + path, body, {"Cookie": "sid=cookie-word"})
    urllib.request.urlopen(request).close()
"""


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.integration
def test_watch_replays_only_safe_requests_and_reports_each_route(capfd: pytest.CaptureFixture[str]) -> None:
    writes = []

    def respond(request: Received) -> Reply:
        if request.method == "POST":
            writes.append(request.path)
        if request.path == "/account" and Path("deployed").exists():
            return 500, {}, f"<b>no session for {request.headers['Cookie']}"
        return 200, {}, "ok"

    Path("tests.py").write_text(TESTS)
    options = ["--run", f"{sys.executable} tests.py", "--after", "0.5s", "--junitxml", "junit.xml"]
    with function_server(respond) as port:
        url = f"http://127.0.0.1:{port}"
        status = main(["watch", *options, f"{url}/", f"{url}/about", "--", "touch", "deployed"])

    printed = unwrapped(capfd.readouterr().out)
    assert (status, writes) == (1, ["/pay"])
    assert "1. The new version returns errors" in printed
    assert " fails GET /account returns 500 instead of 200 " in printed
    assert printed.count("no session for *") == 1
    assert "Replayed in 1 combination: 3 routes" in printed
    assert "1 recorded write was not replayed: --allow-writes allows that" in printed
    cases = ElementTree.parse("junit.xml").findall(".//testcase[@classname='watch.routes']")
    assert {each.get("name"): len(each) for each in cases} == {"GET /": 0, "GET /about": 0, "GET /account": 1}
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert run["lost"] > 0
    assert run["audits"]["replay"]["routes"][2]["cells"] == {"new": "failed"}
    assert '<td class="failed" title="failed">' in Path("swarm-report/report.html").read_text()
    written = b"".join(each.read_bytes() for each in Path("swarm-report").rglob("*") if each.is_file())
    assert b"cookie-word" not in written
    assert b"otter" not in written


@pytest.mark.integration
def test_tests_that_send_nothing_leave_the_run_unproven(capfd: pytest.CaptureFixture[str]) -> None:
    with function_server(lambda _: (200, {}, "ok")) as port:
        status = main(["watch", f"http://127.0.0.1:{port}/", "--run", "exit 3", "--", "touch", "deployed"])

    assert (status, Path("deployed").exists()) == (6, False)
    assert "the command of --run sent no request, and exited with 3: see its output" in capfd.readouterr().err


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--login", "ann:secret"], "--login needs --explore"),
        (["--explore", "--login", "secret"], "--login lacks a password"),
        (["--visit", "/a", "--contains", "x"], "--contains applies to a single request"),
        (["--visit", "/a", "--include", "/a"], "--include needs --explore"),
        (["--visit", "/a", "--exclude", "/*"], "--exclude matches the start page"),
        (["--allow-writes"], "--allow-writes applies to a recording"),
        (["--visit", "http://127.0.0.2/"], "a URL of the site under test"),
    ],
)
def test_bad_options_are_refused(options: list[str], message: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert main(["watch", "http://127.0.0.1:1/", *options, "--", "true"]) == 2
    printed = capfd.readouterr().err
    assert message in printed
    assert "secret" not in printed
