"""A real Locust process crawls a small site, and the real judge decides on each change of that site."""

import contextlib
import functools
import itertools
import json
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.probes.crawl.generated_rows import GeneratedControl
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import HEAD, Handler, running, serving

pytestmark = pytest.mark.integration

LINKS = ("/about", "/notes/1", "/notes/2", "/notes/3", "/broken", "/logout", "/private/a", "/away", "/events")
FORM = '<form method="post" action="/notes"><input type="hidden" name="token" value="{}"><input name="text"></form>'
DOCUMENT = {"openapi": "3", "paths": {"/api/orders/{id}": {"get": {}, "delete": {}}, "/api/orders": {"get": {}}}}


class Site(Handler):
    def do_GET(self):
        server = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if getattr(self, "has_failed", False):  # as Uvicorn drops the connection after an exception
            self.close_connection = True
            return None
        if self.path.startswith("/login/"):
            return super().do_GET()
        server.seen.append((self.path, self.headers["Cookie"]))
        status, content = server.changes.get(self.path) or self._usual(parse_qs(body))
        if self.headers["Cookie"] in (None, *server.signed_out):
            status, content = 401, ""
        data = (content if isinstance(content, str) else json.dumps(content)).encode()
        media_type = "text/html" if isinstance(content, str) else "application/json"
        self.has_failed = status == 500
        self.send_response(status)
        self.send_header("Location", "/saved" if self.command == "POST" else "/logout")
        self.send_header("Content-Type", "text/event-stream" if self.path == "/events" else media_type)
        self.send_header("Content-Length", str(len(data) + (self.path == "/events")))  # which never ends
        self.end_headers()
        return self.wfile.write(data)

    def _usual(self, form):
        server = self.server
        if self.path == "/browse":
            return 200, "".join(f'<a href="{link}">x</a>' for link in server.links)
        if self.path == "/about":
            server.token = str(next(server.tokens))
            return 200, FORM.format(server.token)
        if self.path == "/notes":
            return (303, "") if form["token"] == [server.token] and form["text"] else (403, "")
        others = {"/openapi.json": (200, DOCUMENT), "/api/orders": (200, [{"id": 41}]), "/api/orders/41": (200, {})}
        others |= {"/broken": (500, "")}
        return (
            others | {"/away": (302, ""), "/saved": (200, "x"), "/api/": (200, {}), "/sitemap.xml": (200, "any page")}
        ).get(self.path, (200, "x") if self.path in LINKS else (404, ""))


@contextlib.contextmanager
def crawled(folder, head=HEAD, changes=()):
    with serving() as server:
        server.RequestHandlerClass = Site
        vars(server).update(changes=dict(changes), links=LINKS, signed_out=set(), tokens=itertools.count())
        with running(folder, "", server, head=head, only_sweeps=True) as order:
            crawl = functools.partial(order, crawls=True, excluded=["/private/*"])
            first = crawl(is_control=True)
            control = GeneratedControl(first.generated, status_only=False, is_first=True)
            yield SimpleNamespace(server=server, crawl=crawl, first=first, control=control)


@pytest.fixture(scope="class")
def site(tmp_path_factory):
    with crawled(tmp_path_factory.mktemp("crawl")) as site:
        yield site


def judged(site, changes, links=LINKS):
    vars(site.server).update(changes=changes, links=links)
    plan = site.control.plan
    results = enumerate(site.crawl(plan=plan, known=site.first.offered).generated)
    rows = [row for index, each in results for row in site.control.observe(State.NEW, index, each)]
    return [f"{cell.judgment}: {cell.what}" for cell in judge([*site.control.rows, *rows]) if cell.failures]


class TestOneSite:
    """These share one process, and only one can run at a time."""

    def test_the_control_keeps_what_works(self, site):
        reads = ["/about", "/api/orders", "/api/orders/*", "/away", "/events", "/notes/*", "/openapi.json", "/saved"]

        assert site.control.routes == {*(f"GET {path}" for path in reads), "POST /notes"}
        assert site.first.reached_limit == ""

    def test_the_requests_keep_the_session_of_the_first_account(self, site):
        assert judged(site, {}) == []

        assert not {"/logout", "/private/a", "/notes/3"} & set(site.server.paths)
        assert {cookie for path, cookie in site.server.seen if path == "/notes"} == {"session=account-0"}

    @pytest.mark.parametrize(
        ("changes", "links", "expected"),
        [
            ({"/api/orders/41": (500, "")}, LINKS, ["failed: GET /api/orders/* returns 500"]),
            ({"/notes/2": (500, "")}, LINKS, ["failed: GET /notes/* returns 500"]),
            ({"/about": (404, "")}, LINKS, ["failed: GET /about returns 404"]),
            ({"/about": (404, "")}, LINKS[1:], []),
            ({"/about": (403, "")}, LINKS, ["suspect: GET /about returns 403"]),
            ({"/notes": (500, "")}, LINKS, ["failed: POST /notes returns 500"]),
            ({"/notes": (200, "<b>Fatal error</b>: x")}, LINKS, ['failed: POST /notes shows "Fatal error"']),
            ({"/notes": (422, "")}, LINKS, []),
            ({"/notes": (429, "")}, LINKS, []),
            ({"/added": (500, "")}, (*LINKS, "/added"), ["failed: GET /added returns 500"]),
            ({}, (*LINKS, "/added"), []),
        ],
    )
    def test_a_change_is_judged(self, site, changes, links, expected):
        assert judged(site, changes, links) == expected


def test_a_lost_session_is_renewed(tmp_path):
    with crawled(tmp_path, HEAD.replace("(HttpUser)", "(FastHttpUser)")) as site:
        site.server.signed_out.add("session=account-0")

        assert judged(site, {"/notes": (500, "")}) == ["failed: POST /notes returns 500"]


def test_a_guess_that_is_not_repeated_chooses_no_record(tmp_path):
    with crawled(tmp_path, changes={"/api/": (200, {"order": {"id": 7}})}) as site:
        assert "/api/orders/7" not in site.server.paths


def test_an_id_is_still_known_after_a_later_response_has_replaced_it(tmp_path):
    links = [f"/api/{name}/list" for name in "abcd"]
    changes = {"/browse": (200, {"order": {"id": 41}, "links": links}), links[0]: (200, {"order": {"id": 7}})}
    with crawled(tmp_path, changes=changes | {"/api/orders": (200, [])}) as site:
        again = site.crawl(plan=site.control.plan).generated

        assert [each.is_offered for each in again if each.offer.url.endswith("/41")] == [True]
