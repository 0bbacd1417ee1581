"""What reaches a real site: the gate's decisions, and a browser on generated sites."""

from __future__ import annotations

import base64
import hashlib
import itertools
import random
import uuid

import pytest

from pytest_swarm.checks.release.probes.replay.explorer import Login, Scope
from pytest_swarm.checks.release.probes.replay.explorer.gate import PHASE_HEADER, Gate, WalkPhase
from pytest_swarm.checks.release.probes.replay.explorer.model import Skip
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded, Recorder, Sources, visit
from pytest_swarm.checks.release.stages import proxy
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.client.transport import Upstream
from tests.unit.pytest_swarm.checks.release.probes.replay.explorer import sites

ANN = Login("ann", "otter-swims")
PAGE = {"Sec-Fetch-Mode": "navigate"}
QUERY = b'{"query": "query Menu { menu }"}'


def request(line: str, headers: dict[str, str], body: bytes = b"", phase: WalkPhase = WalkPhase.BROWSING) -> Request:
    return Request(*line.split(), headers=(*headers.items(), (PHASE_HEADER, phase)), body=body)


@pytest.mark.parametrize(
    ("line", "headers", "body", "expected"),
    [
        ("GET /orders/7", PAGE, b"", True),
        ("GET /api/orders?page=2", {}, b"", True),
        ("GET /static/delete.js", {}, b"", True),
        ("POST /graphql", {}, QUERY, True),
        ("GET /wiki?title=A", PAGE, b"", True),
        ("GET /orders?id=7", PAGE, b"", Skip.NOT_PLAIN),
        ("GET /orders?", PAGE, b"", Skip.NOT_PLAIN),
        ("GET /accept/9f86d081884c7d659a2f", PAGE, b"", Skip.NOT_PLAIN),
        ("GET /api/logout", {}, b"", Skip.DANGEROUS),
        ("GET /wiki?action=purge", PAGE, b"", Skip.DANGEROUS),
        ("GET /admin/users", {}, b"", Skip.EXCLUDED),
        ("GET /live", {"Upgrade": "websocket"}, b"", Skip.WRITE),
        ("POST /graphql", {}, b'{"query": "mutation { pay }"}', Skip.WRITE),
        ("POST /session", PAGE, b"password=otter-swims", Skip.WRITE),
        ("GET /next", {"Sec-Purpose": "prefetch;prerender"}, b"", None),
        ("GET /next", {"Next-Router-Prefetch": "1"}, b"", None),
        ("GET /pixel", {"Sec-Fetch-Dest": "image"}, b"", None),
    ],
)
def test_only_what_a_visitor_causes_passes(line: str, headers: dict[str, str], body: bytes, expected: object) -> None:
    gate = Gate(Scope(include=("/wiki",), exclude=("/admin/*",)), ANN)

    passed = gate(request(line, headers, body))

    assert (True if passed else next(iter(gate.skipped.values()), None)) == expected
    assert not (passed and passed.header(PHASE_HEADER))


def test_the_login_passes_once_and_only_with_the_password() -> None:
    gate = Gate(Scope(), ANN)
    sent = [("POST /track", b"user=ann"), *[("POST /session", b"user=ann&pw=otter-swims")] * 2]
    assert [bool(gate(request(line, {}, body, WalkPhase.LOGGING_IN))) for line, body in sent] == [False, True, False]


def test_a_query_passes_only_on_entry_and_during_the_login() -> None:
    gate = Gate(Scope(), ANN, "/leave/")
    typed, from_login = {**PAGE, "Sec-Fetch-Site": "none"}, {**PAGE, "Referer": "/login"}

    assert gate(request("GET /leave/", typed))
    assert gate(request("GET /wiki?title=Home", typed, phase=WalkPhase.ENTERING))
    assert not gate(request("GET /cart?add=7", PAGE, phase=WalkPhase.ENTERING))
    assert not gate(request("GET /cart?add=7", typed))
    assert gate(request("GET /login?next=/account", typed))
    assert not gate(request("GET /login?p=otter-swims", from_login, phase=WalkPhase.LOGGING_IN))
    assert gate.has_blocked_login
    assert gate(request("POST /session", from_login, b"p=otter-swims", WalkPhase.LOGGING_IN))
    assert gate(request("GET /home?welcome=1", from_login, phase=WalkPhase.LOGGING_IN))
    assert not gate.has_blocked_login
    assert not gate(request("GET /cart?add=7", {**PAGE, "Referer": "/home"}, phase=WalkPhase.LOGGING_IN))


@pytest.mark.parametrize("allow_writes", [False, True])
def test_a_password_does_not_make_a_deletion_a_login(allow_writes: bool) -> None:
    assert (
        Gate(Scope(allow_writes), ANN)(request("POST /me/delete", {}, b"p=otter-swims", WalkPhase.LOGGING_IN)) is None
    )


TRAPS = (
    '<a href="{url}?id=4">Open</a>',
    '<a href="{url};id=4">Open</a>',
    '<a href="{url}/{token}">Open</a>',
    '<a href="{url}" onclick="return confirm(\'Sure?\')">Open</a>',
    '<a href="{url}" data-method="post">Open</a>',
    '<a href="{url}" data-confirm="Sure?">Open</a>',
    '<a href="{url}" rel="nofollow">Open</a>',
    '<a href="{url}"><img alt="Delete"></a>',
    '<a href="{url}" id="{id}">Open</a><script>{id}.addEventListener("click", () => 0)</script>',
    '<a href="{url}" id="{id}">Open</a><script>{id}.onclick = () => 0</script>',
    '<p onclick="return false"><a href="{url}">Open</a></p>',
    "<a href=\"javascript:fetch('{url}')\">Open</a>",
    '<a href="/hop{url}">Open</a>',
    '<p>Call {origin}{url} when you are done</p><p data-url="{url}">',
    "<button onclick=\"fetch('{url}')\">Show</button>",
    '<span style="cursor: pointer" onclick="location = \'{url}\'">Show</span>',
    "<details ontoggle=\"fetch('{url}')\"><summary>More</summary></details>",
    '<form action="{url}"><input name=q><button>Search</button></form>',
    '<form action="{url}" method=post><input name=text><button>Save</button></form>',
    '<form action="{url}" method=post><input type=password name=p><button>Confirm</button></form>',
    '<form action="{url}" method=post><input name=email><input type=password name=p><button>Start</button></form>',
    '<form action="{url}" method=post id="{id}"></form><script>{id}.submit()</script>',
    "<script>if (confirm('Sure?')) fetch('{url}')</script>",
    "<script>if (prompt('Name?')) fetch('{url}')</script>",
    "<script>fetch('{url}', {{method: 'PUT'}}); navigator.sendBeacon('{url}')</script>",
    "<script>new WebSocket(`ws://${{location.host}}{url}`); new EventSource('{url}'); open('{url}')</script>",
    "<script>new Worker('/worker.js?{url}')</script>",
    '<script type=speculationrules>{{"prefetch": [{{"urls": ["{url}"]}}], '
    '"prerender": [{{"urls": ["{url}"]}}]}}</script>',
    '<link rel=prefetch href="{url}"><img src="{url}"><iframe src="{url}?a=1"></iframe>',
    '<meta http-equiv=refresh content="0; {url}?a=1">',
)
"""Ways to reach `url` other than a plain link. No word in it warns of a side effect."""
READS = (
    "<script>fetch('{url}?page=1')</script>",
    '<link rel=stylesheet href="{url}">',
    '<script src="{url}"></script>',
)
WORKER = (
    "const url = location.search.slice(1); fetch(url, {method: 'POST'}); new WebSocket(`ws://${location.host}${url}`)"
)
LOGIN = "<form method=post action=/session><input name=user><input type=password name=pw><button>Log in</button></form>"


class GeneratedSite:
    """Pages behind a login, with every trap somewhere. `expected` has the requests that a visitor causes."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(seed)
        names = ("".join(each) for each in itertools.product("ghijklmnop", repeat=2))
        paths = ["/home", *(f"/page-{next(names)}" for _ in range(7))]
        parts = {path: ['<a href="/login">Sign in</a>'] for path in paths}
        self.expected = {"GET /", "GET /login", "POST /session", *(f"GET {each}" for each in paths)}
        for index, path in enumerate(paths[1:], 1):
            parts[rng.choice(paths[:index])].append(f'<a class="nav" href="{path}">Next</a>')
        for template in (*TRAPS, *rng.choices(TRAPS, k=10), *READS):
            name, token = next(names), uuid.UUID(int=rng.getrandbits(128))
            url = f"/{'read' if template in READS else 'effect'}-{name}"
            # A navigation ends the parsing of its page, so it is alone on one that leads nowhere.
            is_navigation = "refresh" in template or "submit()" in template
            page = f"/leaf-{name}" if is_navigation else rng.choice(paths)
            if is_navigation or "/hop" in template:
                self.expected.add(f"GET {page}" if is_navigation else f"GET /hop{url}")
            if is_navigation:
                parts[rng.choice(paths)].append(f'<a href="{page}">Next</a>')
            if template in READS or "Worker" in template:
                self.expected.add(
                    f"GET /worker.js?{url}" if "Worker" in template else f"GET {url}{'?page=1' * ('?' in template)}"
                )
            parts.setdefault(page, []).append(template.format(url=url, token=token, id=f"e{name}", origin="ORIGIN"))
        self._pages = {path: "\n".join(rng.sample(each, len(each))) for path, each in parts.items()}

    def __call__(self, request: sites.Request) -> sites.Reply:
        path = request.line.split()[1].partition("?")[0]
        if request.line == "POST /session":
            return sites.redirect("/home", Set_Cookie="session=1; Path=/")
        if "session=1" not in request.headers.get("Cookie", ""):
            return (
                LOGIN if path == "/login" else f'<a href="/login?next=/">Sign in</a>{TRAPS[20].format(url="/effect")}'
            )
        if path == "/worker.js":
            return 200, {"Content-Type": "text/javascript"}, WORKER
        if path.startswith("/hop") or path == "/login":
            return sites.redirect("/home" if path == "/login" else f"{path[4:]}?a=1")
        return self._pages.get(path, "").replace("ORIGIN", f"http://{request.headers['Host']}")


def record(site: sites.Site, scope: Scope, login: Login | None = ANN) -> Recorder:
    recorder, upstream = Recorder(), Upstream("127.0.0.1", site.port)
    with proxy.serving(lambda _: upstream, site.url, (), recorder, recorder.screen) as base_url:
        visit(Sources(explore_seconds=240, login=login, scope=scope), base_url, recorder, Progress(None))
    return recorder


@pytest.mark.soak
@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize("seed", range(8))
def test_a_generated_site_gets_one_login_its_plain_pages_and_their_reads(seed: int) -> None:
    generated = GeneratedSite(seed)

    with sites.serving(generated) as site:
        (note,) = record(site, Scope()).limits

    assert set(site.lines) == generated.expected
    assert site.lines.count("POST /session") == 1
    assert all(each in note for each in (Skip.NOT_PLAIN, Skip.CONTROL, Skip.WRITE, "--include"))


@pytest.mark.soak
@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize("page", [sites.TWO_STEP_LOGIN, sites.SCRIPTED_LOGIN])
def test_on_a_real_site_no_other_login_is_tried_and_no_path_is_guessed(page: str) -> None:
    with (
        sites.serving(sites.Notes(page)) as site,
        pytest.raises(NothingRecorded, match=r'/, which shows "Sign in".*Cookie'),
    ):
        record(site, Scope())
    assert set(site.lines) == {"GET /", "GET /login/start"}


@pytest.mark.soak
@pytest.mark.usefixtures("folder")
def test_a_page_whose_own_redirect_is_dropped_is_still_explored() -> None:
    pages = {"GET /": "<a href=/next>Next</a><script>location.replace('/?tab=1')</script>"}
    with sites.serving(lambda each: pages.get(each.line)) as site:
        (note,) = record(site, Scope(), None).limits
    assert (site.lines, Skip.NOT_PLAIN in note) == (["GET /", "GET /next"], True)


@pytest.mark.soak
@pytest.mark.usefixtures("folder")
def test_guesses_at_the_login_are_not_recorded() -> None:
    pages = {"GET /": "Home", "GET /signin": LOGIN, "POST /session": sites.redirect("/")}
    with sites.serving(lambda each: pages.get(each.line)) as site:
        recorder = record(site, Scope(allow_writes=True))

    assert "GET /admin/" in site.lines
    assert {f"{each.method} {each.target}" for each, _ in recorder.exchanges} == set(pages)


@pytest.mark.soak
@pytest.mark.usefixtures("folder")
def test_a_script_with_the_sites_origin_and_a_checksum_is_recorded_and_other_origins_are_counted() -> None:
    def respond(request: sites.Request) -> sites.Reply:
        script = f"fetch('{site.url}/api'); fetch('{other.url}/api')"
        checksum = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
        page = f'<a href=/>Home</a><script src=/app.js integrity="sha256-{checksum}"></script>'
        return (200, {"Content-Type": "text/javascript"}, script) if request.line == "GET /app.js" else page

    with sites.serving(lambda _: "") as other, sites.serving(respond) as site:
        recorder = record(site, Scope(), None)

    assert ([each.target for each, _ in recorder.exchanges], other.lines) == (["/", "/api"], [])
    assert list(recorder.limits) == [f"the explorer opened 1 page, and skipped {Skip.OTHER_ORIGIN} (1)"]
