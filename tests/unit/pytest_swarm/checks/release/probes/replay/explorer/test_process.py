"""The explorer as its caller sees it. The tests with a browser are in the soak."""

from __future__ import annotations

import asyncio
import base64
import importlib.util
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from pytest_swarm.checks.release.probes.replay.explorer import (
    Exploration,
    Login,
    Scope,
    explore,
    process,
    require_browser,
)
from pytest_swarm.checks.release.probes.replay.explorer.gate import Gate
from pytest_swarm.checks.release.probes.replay.explorer.tab import SETTLE_SECONDS
from pytest_swarm.checks.release.stages import proxy
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.stack.client.transport import Upstream
from swarm_loadgen.markers import MARKER
from tests.support.until import wait_until
from tests.unit.pytest_swarm.checks.release.probes.replay.explorer import sites
from tests.unit.pytest_swarm.checks.release.probes.replay.explorer.sites import (
    Notes,
    Reply,
    Request,
    Site,
    redirect,
    serving,
)

ANN = Login("ann", "secret")
HANGS = "<script>fetch('/started'); setTimeout(() => { for (;;); }, 20)</script>"


def in_browser(test: object) -> object:
    return pytest.mark.soak(pytest.mark.usefixtures("folder")(test))


def run(site: Site, login: Login | None = ANN, seconds: float = 120, *, allow_writes: bool = True) -> Exploration:
    scope, upstream = Scope(allow_writes), Upstream("127.0.0.1", site.port)
    with proxy.serving(lambda _: upstream, site.url, screen=Gate(scope, login)) as base_url:
        return explore(base_url, "/", login, scope, seconds, lambda _: None)


def writes(site: Site) -> set[str]:
    return {line for line in site.lines if not line.startswith("GET")}


def test_a_missing_dependency_has_an_instruction(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "BROWSERS", ())
    monkeypatch.setattr(process, "_playwrights_browser", lambda: "")
    with pytest.raises(ExpectedError, match="playwright install chromium"):
        require_browser()
    monkeypatch.setattr(importlib.util, "find_spec", lambda _: None)
    with pytest.raises(ExpectedError, match="the extra `browser`"):
        require_browser()


@in_browser
@pytest.mark.parametrize("page", ["PLAIN_LOGIN", "TWO_STEP_LOGIN", "SCRIPTED_LOGIN"])
def test_it_logs_in_creates_a_note_and_finds_it(page: str) -> None:
    with serving(Notes(getattr(sites, page))) as site:
        result = run(site)
    assert (result.is_complete, result.login_failure) == (True, "")
    assert {"GET /notes/1", "GET /api/status", "GET /api/export"} <= set(site.lines)
    assert not {"GET /bye", "GET /logo"} & set(site.lines)
    assert writes(site) - {"POST /login/user"} == {"POST /session", "POST /notes", "PUT /api/star"}
    assert all(MARKER.search(each.body) for each in site.requests if each.line == "POST /notes")


@in_browser
def test_without_writes_only_the_login_is_sent_also_from_an_event_loop() -> None:
    async def in_loop() -> Exploration:
        return run(site, allow_writes=False)

    with serving(Notes()) as site:
        assert asyncio.run(in_loop()).is_complete
    assert writes(site) == {"POST /session"}
    assert "GET /notes" in site.lines


@in_browser
def test_a_wrong_password_is_tried_once_and_reported() -> None:
    with serving(Notes()) as site:
        result = run(site, Login("ann", "guess"))
    assert result.login_failure == 'the application responded "Wrong password."'
    assert site.lines.count("POST /session") == 1


@in_browser
def test_it_logs_in_again_after_the_session_ends() -> None:
    with serving(Notes(ends_session_at="GET /notes")) as site:
        assert run(site).login_failure == ""
    assert site.lines.count("POST /session") == 2
    assert "GET /notes/1" in site.lines


@in_browser
@pytest.mark.parametrize("password", ["secret", "guess"])
def test_basic_authentication(password: str) -> None:
    def respond(request: Request) -> Reply:
        if request.headers["Authorization"] == f"Basic {base64.b64encode(b'ann:secret').decode()}":
            return "<a href=/inside>Inside</a>"
        return 401, {"WWW-Authenticate": 'Basic realm="notes"'}, "no"

    with serving(respond) as site:
        result = run(site, Login("ann", password))
    assert ("GET /inside" in site.lines, "basic" in result.login_failure) == (password == "secret", password == "guess")


@in_browser
def test_another_origin_gets_no_request() -> None:
    with serving(lambda _: "other") as other:
        page = f"""<a href={other.url}/link>Link</a> <a href=/away>Away</a> <script src={other.url}/script></script>
        <link rel=stylesheet href={other.url}/style> <iframe src={other.url}/frame></iframe>
        <form method=post action={other.url}/form><button>Send</button></form>
        <script>fetch('{other.url}/fetch'); new WebSocket('{other.url.replace("http", "ws")}/socket')</script>"""
        with serving(lambda request: redirect(other.url) if request.line == "GET /away" else page) as site:
            assert run(site, None).is_complete
    assert "GET /away" in site.lines
    assert other.lines == []


@in_browser
def test_a_page_that_hangs_costs_only_its_own_step() -> None:
    pages = {"GET /": "<a href=/hangs>One</a> <a href=/after>Two</a>", "GET /hangs": HANGS, "GET /after": "Fine"}
    with serving(lambda request: pages.get(request.line)) as site:
        assert run(site, None).is_complete
    assert "GET /after" in site.lines


@in_browser
@pytest.mark.parametrize("slow", ["GET /style.css", "POST /session"])
def test_the_page_after_a_slow_login_is_explored(slow: str) -> None:
    """The page is still loading when the wait after the login's click ends."""
    notes, delays = Notes(), {"GET /style.css": [1.5], slow: [SETTLE_SECONDS + (1 if "GET" in slow else -1)]}

    def respond(request: Request) -> Reply | None:
        time.sleep((delays.get(request.line) or [0]).pop())
        reply = notes(request)
        if request.line == "GET /" and "Cookie" in request.headers:
            return f"<link rel=stylesheet href=/style.css><script>0</script>{reply}"
        return reply

    with serving(respond) as site:
        result = run(site, allow_writes=False)
    assert (result.is_complete, result.failures) == (True, 0)
    assert "GET /notes" in site.lines


@in_browser
def test_it_ends_at_the_deadline_while_a_page_hangs() -> None:
    with serving(lambda _: HANGS) as site:
        began = time.monotonic()
        assert not run(site, None, seconds=10).is_complete
    assert 10 <= time.monotonic() - began < 15


@in_browser
def test_a_browser_that_does_not_start_is_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "BROWSERS", ("false",))
    with serving(Notes()) as site, pytest.raises(ExpectedError, match=r"^the browser failed: [^\n]*false starts$"):
        run(site)


@pytest.mark.soak
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_after_the_caller_is_ended(folder: Path, number: signal.Signals) -> None:
    with serving(lambda _: HANGS) as site:
        code = (
            "import signal; signal.signal(signal.SIGINT, signal.default_int_handler);"
            "from pytest_swarm.checks.release.probes.replay.explorer import *;"
            f"explore({site.url!r}, '/', None, Scope(), 120, len)"
        )
        environment = os.environ | {"TMPDIR": str(folder)}
        with subprocess.Popen([sys.executable, "-c", code], env=environment, stderr=subprocess.DEVNULL) as caller:
            wait_until(lambda: "GET /started" in site.lines, 90)
            started = psutil.Process(caller.pid).children(recursive=True)
            caller.send_signal(number)
        wait_until(lambda: not os.listdir(folder) and not any(map(process.is_running, started)))


@in_browser
@pytest.mark.parametrize(
    "script", ["", "setTimeout(() => fetch('/up', {method: 'POST', body: new FormData(form)}), 600)"]
)
def test_a_file_is_sent_once_by_its_form_or_by_an_uploader(script: str) -> None:
    page = f"""<form method=post action=/up enctype=multipart/form-data>
        <input type=file name=photo onchange="{script}"><button>Choose</button></form>"""
    with serving(lambda each: page if each.line == "GET /" else "Done") as site:
        run(site, None)
    assert ["image/png" in each.body for each in site.requests if each.line == "POST /up"] == [True]
