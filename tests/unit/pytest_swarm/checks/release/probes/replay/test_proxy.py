"""The recording proxy, and the pure rules of a replay."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest
import requests

from pytest_swarm.checks.release.probes.replay.bindings import Bindings
from pytest_swarm.checks.release.probes.replay.comparison import judge, record_of
from pytest_swarm.checks.release.probes.replay.control import establish_control
from pytest_swarm.checks.release.probes.replay.issued import issued_by
from pytest_swarm.checks.release.probes.replay.recording import Recorder
from pytest_swarm.checks.release.probes.replay.replayer import Replayer, ReplayRouting
from pytest_swarm.checks.release.probes.replay.steps import MAX_ROUTES, has_password, steps_of
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.stack.client.messages import MAX_BODY_BYTES, Request, Response
from pytest_swarm.stack.client.transport import Upstream
from swarm_loadgen.masking import Mask
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

PUBLIC = "https://shop.example"
JSON = (("Content-Type", "application/json"),)


@pytest.mark.integration
def test_the_application_sees_its_public_origin_and_the_client_the_proxy() -> None:
    received = []

    def respond(request: Received) -> Reply:
        received.append(request)
        page = f'<a href="{PUBLIC}/a"></a><a href="{PUBLIC}.other.example/">'
        return 201, {"Location": f"{PUBLIC}/next", "Content-Type": "text/html"}, page

    recorder = Recorder()
    with (
        function_server(respond) as port,
        serving(lambda _: Upstream("127.0.0.1", port), PUBLIC, (("X-Key", "k"),), recorder) as base_url,
        requests.Session() as client,
    ):
        client.trust_env = False
        response = client.post(f"{base_url}/", iter([b"a=", b"1"]), headers={"Origin": base_url})
        client.post(f"{base_url}/large", b"x" * (MAX_BODY_BYTES + 1))

    headers = received[0].headers
    assert (headers["Host"], headers["Origin"], headers["X-Key"], received[0].body) == (PUBLIC[8:], PUBLIC, "k", "a=1")
    assert response.headers["Location"] == f"{base_url}/next"
    assert response.text == f'<a href="{base_url}/a"></a><a href="{PUBLIC}.other.example/">'
    assert (len(received), len(recorder.exchanges)) == (2, 1)
    assert list(recorder.limits) == ["requests with a body of more than 1 MB were not recorded"]


@pytest.mark.integration
def test_a_websocket_passes_through_in_both_directions_without_being_recorded() -> None:
    recorder = Recorder()
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)
        with (
            serving(lambda _: Upstream(*server.getsockname()), PUBLIC, (), recorder) as url,
            socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=10) as client,
        ):
            client.sendall(b"GET /live HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            with server.accept()[0] as application:
                application.settimeout(10)
                assert b"Host: shop.example\r\n" in application.recv(1000)
                application.sendall(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
                assert client.recv(1000).startswith(b"HTTP/1.1 101")
                client.sendall(b"\x81\x00")
                assert application.recv(1000) == b"\x81\x00"
            assert client.recv(1000) == b""
    assert recorder.exchanges == []


@pytest.mark.integration
@pytest.mark.parametrize(("target", "status"), [("http://127.0.0.1:1/", b"400"), ("/", b"502")])
def test_the_proxy_reaches_only_its_upstream(target: str, status: bytes) -> None:
    with function_server(lambda _: (0, {}, "")) as port, serving(lambda _: Upstream("127.0.0.1", port), PUBLIC) as url:
        client = socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=10)
        with client:
            client.sendall(f"GET {target} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            assert client.recv(100).split()[1] == status


@pytest.mark.parametrize(
    ("path", "document", "later", "expected"),
    [
        ("/users/7/orders", '{"id": %d}', "/users/7/orders/7?page=7", "/users/7/orders/9?page=7"),
        ("/categories/add", '{"data": {"id": %d}}', "/items?category_id=7", "/items?category_id=9"),
        ("/rpc", '{"runId": "%d"}', "/get?run_id=7&id=7", "/get?run_id=9&id=7"),
        ("/bills", "%d", "/bills?id=7", "/bills?id=9"),
        ("/login", '{"token": "a/b+cdefg%d"}', "/x?t=a%2Fb%2Bcdefg7", "/x?t=a%2Fb%2Bcdefg9"),
    ],
)
def test_an_issued_value_is_replaced_only_where_it_is_meant(
    path: str, document: str, later: str, expected: str
) -> None:
    bindings, request = Bindings(), Request("POST", path)
    bindings.learn(*(issued_by(request, Response(200, headers=JSON, body=(document % n).encode())) for n in (7, 9)))

    assert bindings.render(Request("GET", later)).target == expected


def test_a_long_recording_keeps_every_route_and_the_steps_that_issued_its_tokens() -> None:
    def page(number: int) -> tuple[Request, Response]:
        body = f'<input name="csrf" value="token-{number:04}">'.encode()
        return Request("GET", f"/items/{number}"), Response(200, headers=(("Content-Type", "text/html"),), body=body)

    write = Request("POST", "/save", headers=JSON, body=b'{"csrf": "token-0190"}'), Response(200)

    steps, beyond = steps_of([*map(page, range(200)), write])

    assert (len(steps), beyond) == (121, 0)
    assert [each.request.target for each in steps[-2:]] == ["/items/190", "/save"]


def test_routes_beyond_the_limit_are_counted() -> None:
    steps, beyond = steps_of([(Request("GET", f"/page{n}"), Response(200)) for n in range(MAX_ROUTES + 2)])
    assert (len(steps), beyond) == (MAX_ROUTES, 2)


@pytest.mark.parametrize(
    ("query", "route", "is_write"),
    [
        ("query Cart { a }", "/graphql Cart", False),
        ("{ me }", "/graphql me", False),
        ("mutation { pay }", "/graphql pay", True),
    ],
)
def test_graphql_operations_are_routes(query: str, route: str, is_write: bool) -> None:
    (step,), _ = steps_of([(Request("POST", "/graphql", body=json.dumps({"query": query}).encode()), Response(200))])
    assert (step.route, step.is_write) == (route, is_write)


@pytest.mark.parametrize(
    ("method", "document"),
    [("POST", {"name": "a", "query": "{ me }"}), ("POST", {"query": '{job="api"}'}), ("DELETE", {"query": "{ me }"})],
)
def test_other_requests_with_a_query_are_writes(method: str, document: dict[str, str]) -> None:
    assert Request(method, "/alerts", body=json.dumps(document).encode()).is_write


def test_a_multipart_login_is_recognised_and_masked_but_not_its_field_names() -> None:
    body = b'--b\r\nContent-Disposition: form-data; name="password"\r\n\r\notter\r\n--b--\r\n'
    request = Request("POST", "/login", headers=(("Content-Type", "multipart/form-data; boundary=b"),), body=body)

    assert has_password(request)
    assert Mask.of_request({}, body, "")("column password: otter") == "column password: *"


@pytest.mark.parametrize(
    ("sent", "cookie"),
    [
        ((0, 2), "team=scratchpad; session=replayed-1"),
        ((2,), "team=scratchpad; session=recorded-2"),  # without a login
        ((0, 3), "team=scratchpad; session=recorded-2"),  # the next login
    ],
)
def test_a_step_that_is_left_out_keeps_only_the_session_of_the_replay(sent: tuple[int, ...], cookie: str) -> None:
    def sets(team: str, session: str) -> Response:
        return Response(200, headers=(("Set-Cookie", f"team={team}"), ("Set-Cookie", f"session={session}")))

    def server(request: Request) -> Response:
        return sets("production", "replayed-1")

    first, second = "team=production; session=recorded-1", "team=scratchpad; session=recorded-2"
    login = b'{"password": "secret"}'
    recorded = [
        (Request("POST", "/login", headers=JSON, body=login), sets("production", "recorded-1")),
        (Request("GET", "/invite", headers=(("Cookie", first),)), sets("scratchpad", "recorded-2")),
        (Request("DELETE", "/scratchpad", headers=(("Cookie", second),)), Response(200)),
        (Request("POST", "/login", headers=(*JSON, ("Cookie", second)), body=login), Response(200)),
    ]
    steps, _ = steps_of(recorded)

    last = Replayer(steps, Mask.of([])).replay([steps[each] for each in sent], ReplayRouting(server, server))[-1]

    assert (last.request.header("cookie"), last.request.path) == (cookie, last.step.request.path)


def test_a_slow_step_is_excluded_without_being_sent_again() -> None:
    recorded = [(Request("GET", "/"), Response(200)), (Request("POST", "/invite"), Response(200, finished=17.0))]
    (steps, _), sent = steps_of(recorded), []

    def send(request: Request) -> Response:
        sent.append(request.target)
        return Response(200)

    control = establish_control(Replayer(steps, Mask()), steps, send, can_log_in=True)

    assert (set(sent), control.steps) == ({"/"}, steps[:1])
    assert control.excluded[steps[1]].detail.startswith("takes 17 s")


@pytest.mark.parametrize(("text", "outcome"), [(b"Too many failed login attempts", "skipped"), (b"Wrong", "failed")])
def test_a_login_form_that_reports_its_rate_limit_is_not_a_failure(text: bytes, outcome: str) -> None:
    accepted = record_of(Response(302, headers=(("Location", "/"),)), Mask())
    assert judge(Response(200, body=text), [accepted], Mask(), is_write=True).outcome == outcome
