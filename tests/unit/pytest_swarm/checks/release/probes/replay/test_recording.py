"""What clients and the site see through the recording proxy, and what is recorded."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests

from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.recording import Recorder, Sources, visit
from pytest_swarm.checks.release.stages.origins import Origins
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.messages import Headers, Request
from pytest_swarm.stack.client.transport import Upstream, send
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

PUBLIC = "https://shop.example"
KEY = (("Authorization", "Bearer k"),)


@contextlib.contextmanager
def proxied(respond: Callable[[Received], Reply], headers: Headers = ()) -> Iterator[tuple[str, Recorder]]:
    recorder = Recorder()
    with (
        function_server(respond) as port,
        serving(lambda _: Upstream("127.0.0.1", port), PUBLIC, headers, recorder) as base_url,
    ):
        yield base_url, recorder


def raw(base_url: str, head: bytes) -> bytes:
    with socket.create_connection(("127.0.0.1", urlsplit(base_url).port), timeout=10) as client:
        client.sendall(head + b"\r\nConnection: close\r\n\r\n")
        return b"".join(iter(lambda: client.recv(65536), b""))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("sent", "status", "error"),
    [
        (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n", 500, ""),
        (b"HTTP/1.1 200 OK\r\n" + b"".join(b"Set-Cookie: a%d=1\r\n" % n for n in range(300)) + b"\r\n", 200, ""),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort", 0, "gets no response: connection closed"),
        (b"HTTP/1.1 200 OK\r\nA : b\r\nC D: e\r\nf\r\nTransfer-Encoding: identity\r\n\r\n", 200, ""),
        (b"HTTP/1.1 200 OK\r\n" + b"Transfer-Encoding: chunked\r\n" * 2 + b"\r\n0\r\n\r\n", 200, ""),
        (b"", 0, "gets no response: connection closed"),
        (b"SSH-2.0\r\n\r\n", 0, "gets no response: invalid HTTP"),
    ],
)
def test_the_final_response_counts(sent: bytes, status: int, error: str) -> None:
    def respond() -> None:
        with server.accept()[0] as connection:
            connection.recv(1000)
            connection.sendall(sent)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=respond, daemon=True).start()
        response = send(Upstream(*server.getsockname()), Request("GET", "/"))
    assert (response.status, response.error) == (status, error)


@pytest.mark.integration
def test_a_query_in_utf8_is_forwarded_and_invalid_http_is_refused() -> None:
    with proxied(lambda each: (200, {}, each.path)) as (base_url, _):
        assert raw(base_url, "GET /?q=café&r=%20 HTTP/1.1\r\nHost: a".encode()).endswith(b"/?q=caf%C3%A9&r=%20")
        assert raw(base_url, b"GET /a b HTTP/1.1\r\nHost: a").startswith(b"HTTP/1.1 400")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("condition", "status"),
    [('If-None-Match: "a", W/"b"', b"304"), ('If-None-Match: "c"', b"200"), ("If-Modified-Since: then", b"304")],
)
def test_a_conditional_request_gets_its_status_and_is_recorded_whole(condition: str, status: bytes) -> None:
    with proxied(lambda _: (200, {"ETag": '"b"', "Last-Modified": "then"}, "page")) as (base_url, recorder):
        assert raw(base_url, f"GET / HTTP/1.1\r\nHost: a\r\n{condition}".encode()).split()[1] == status
    assert [each.body for _, each in recorder.exchanges] == [b"page"]


@pytest.mark.parametrize(("given", "expected"), [((), "identity"), ((("accept-encoding", "gzip"),), "gzip")])
def test_a_request_keeps_an_encoding_header(given: tuple, expected: str) -> None:
    sent = Request("GET", "/", headers=(("Accept-Encoding", "gzip, br"),))

    assert [value for _, value in Origins("http://127.0.0.1:1", PUBLIC, given).inbound(sent).headers[1:]] == [expected]


def test_given_headers_win_and_given_cookies_join_those_of_the_client() -> None:
    origins = Origins("http://127.0.0.1:1", PUBLIC, (("Accept-Language", "de"), ("Cookie", "sid=given; lang=de")))
    sent = Request("GET", "/", headers=(("accept-language", "en"), ("Cookie", "csrf=1; sid=renewed")))

    assert origins.inbound(sent).headers[1:] == (("Accept-Language", "de"), ("Cookie", "csrf=1; sid=renewed; lang=de"))


@pytest.mark.integration
@pytest.mark.parametrize("name", ["sid", "__Host-sid", "__Http-sid"])
def test_a_secure_cookie_returns_once_under_its_own_name(name: str) -> None:
    def respond(request: Received) -> Reply:
        return 200, {"Set-Cookie": f"{name}=1; Path=/; Secure; Partitioned"}, request.headers.get("Cookie", "")

    with proxied(respond) as (base_url, _), requests.Session() as client:
        client.trust_env = False
        assert client.get(base_url).headers["Set-Cookie"].endswith("sid=1; Path=/")
        assert client.get(base_url).text == f"{name}=1"
        as_a_browser = {"Cookie": "; ".join(f"{each.name}=1" for each in client.cookies)}
        assert client.get(base_url, headers=as_a_browser).text == f"{name}=1"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("head", "status"),
    [
        ("Host: {own}\r\nOrigin: http://{own}", b"200"),
        ("Host: shop.example", b"200"),
        ("Host: other.example", b"403"),
        ("Host: {own}\r\nOrigin: https://other.example", b"403"),
        ("Host: {own}\r\nSec-Fetch-Site: cross-site", b"403"),
    ],
)
def test_credentials_are_not_lent_to_other_sites(head: str, status: bytes) -> None:
    with proxied(lambda _: (200, {}, ""), KEY) as (base_url, recorder):
        response = raw(base_url, f"GET / HTTP/1.1\r\n{head.format(own=urlsplit(base_url).netloc)}".encode())
    assert (response.split()[1], len(recorder.exchanges)) == (status, status == b"200")


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start a process of another user")
def test_credentials_are_not_lent_to_other_users() -> None:
    with proxied(lambda _: (200, {}, ""), KEY) as (base_url, _):
        host = urlsplit(base_url).netloc
        script = f"exec 3<>/dev/tcp/{host.replace(':', '/')};"
        script += f"printf 'GET / HTTP/1.1\r\nHost: {host}\r\n\r\n' >&3; head -1 <&3"
        done = subprocess.run(["bash", "-c", script], user=65534, cwd="/", capture_output=True, timeout=30, check=True)
    assert done.stdout.split()[1] == b"403"


@pytest.mark.integration
def test_a_visit_keeps_any_type_and_follows_only_harmless_redirects_within_the_site() -> None:
    targets = {"/a": f"{PUBLIC}/a/#top", "/away": "https://other.example/", "/bye": "/logout", "/loop": "/loop"}

    def respond(request: Received) -> Reply:
        if request.path in targets:
            return 302, {"Location": targets[request.path]}, ""
        return 200, {"Content-Type": "image/png"}, ""

    with proxied(respond) as (base_url, recorder):
        visit(Sources(paths=("/qr.png", *targets)), base_url, recorder, Progress(None))

    assert {each.target for each, _ in recorder.exchanges} == {"/qr.png", "/a/", *targets}
    assert [each.split()[3] for each in recorder.limits] == ["/away", "/bye", "/loop"]


@pytest.mark.integration
@pytest.mark.parametrize(("hook", "target"), [("-p swarm_rollout_hook", "/api/orders"), ("", "/orders")])
def test_pytest_gets_the_address_despite_its_addopts_and_excluded_paths_are_left_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hook: str, target: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".pytest.ini").write_text("[pytest]\naddopts = -p no:junitxml\n\n  --base-url=http://127.0.0.1:0/api")
    (tmp_path / "conftest.py").write_text("def pytest_addoption(parser): parser.addoption('--base-url')")
    (tmp_path / "test_it.py").write_text(
        "import os, urllib.request\n"
        "def test_it(pytestconfig):\n"
        "    urllib.request.urlopen(pytestconfig.option.base_url + '/orders').close()\n"
        "    urllib.request.urlopen(os.environ['HURL_VARIABLE_BASE_URL'] + '/admin/users').close()"
    )
    command = f"{sys.executable} -m pytest -q --disable-plugin-autoload {hook}"

    with proxied(lambda _: (200, {}, "")) as (base_url, recorder):
        visit(Sources(command, scope=Scope(exclude=("/admin/*",))), base_url, recorder, Progress(None))

    assert [each.target for each, _ in recorder.exchanges] == [target]
    assert list(recorder.limits) == ["requests that match --exclude were not recorded"]
