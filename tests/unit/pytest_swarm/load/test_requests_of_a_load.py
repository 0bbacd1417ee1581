"""A real Locust process sends the configured request, also over TLS."""

from __future__ import annotations

import contextlib
import http.server
import json
import ssl
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.kinds import kind_of
from pytest_swarm.load.first_responses import diagnose
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.record import ClientRecord
from tests.unit.pytest_swarm.locust_runs import run_closed
from tests.unit.pytest_swarm.scripted_server import scripted_server

pytestmark = pytest.mark.integration


class Shop(http.server.BaseHTTPRequestHandler):
    """Records each request, and responds with the status that its path names."""

    protocol_version = "HTTP/1.1"
    seen: list[tuple[str, str, Mapping[str, str], bytes]]

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        self.seen.append((self.command, self.path, dict(self.headers), body))
        self.send_response(int(self.path.strip("/") or 200))
        self.send_header("Location", "/elsewhere?token=abc")
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_PUT = do_POST = do_GET

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextlib.contextmanager
def shop(certificate: Path | None = None) -> Iterator[tuple[int, type[Shop]]]:
    handler = type("OneShop", (Shop,), {"seen": []})
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.server_address[1], handler
        server.shutdown()


def send(directory: Path, port: int, **settings: Any) -> list[ClientRecord]:
    return run_closed(directory, f"127.0.0.1:{port}", requests=8, **settings)


def test_body_headers_and_good_statuses_are_the_user_s(tmp_path: Path) -> None:
    body = json.dumps({"name": "Zoë"}, ensure_ascii=False)
    keywords = {"method": "PUT", "path": "/404", "expect": 404, "body": body, "headers": {"Content-Type": "text/x"}}
    with shop() as (port, handler):
        records = send(tmp_path, port, **keywords)

    assert [record.request_class for record in records] == ["answered"] * 8
    assert len(handler.seen) == 8
    for method, path, headers, received in handler.seen:
        assert (method, path, headers["Content-Type"], received) == ("PUT", "/404", "text/x", body.encode())


@pytest.mark.parametrize("keep_alive", [False, True], ids=["fresh", "keep-alive"])
def test_a_self_signed_certificate_is_accepted(tmp_path: Path, certificate: Path, keep_alive: bool) -> None:
    with shop(certificate) as (port, handler):
        records = send(tmp_path, port, scheme="https", keep_alive=keep_alive)

    assert [record.request_class for record in records] == ["answered"] * 8
    assert len(handler.seen) == 8
    assert {bool(record.reused) for record in records} == ({False, True} if keep_alive else {False})


@pytest.mark.parametrize(
    ("host", "trust", "ending"),
    [
        ("shop.example", "cacert", "answered"),
        ("shop.example", "", "http-error"),
        ("other.example", "cacert", "http-error"),
        ("other.example", "insecure", "answered"),
    ],
)
def test_a_url_names_its_host_to_the_proxy(
    tmp_path: Path, certificate: Path, host: str, trust: str, ending: str
) -> None:
    keywords = {"cacert": {"cacert": certificate.read_text()}, "insecure": {"insecure": True}}.get(trust, {})
    with shop(certificate) as (port, handler):
        url = f"https://{host}:{port}/200"
        records = send(tmp_path, port, url=url, headers={"X-A": "b"}, **keywords)

    assert {record.request_class for record in records} == {ending}
    if ending == "answered":
        assert {(path, headers["Host"], headers["X-A"]) for _, path, headers, _ in handler.seen} == {
            ("/200", f"{host}:{port}", "b")
        }
    else:
        assert {record.error for record in records} == {"SSLCertVerificationError"}
        assert f"certificate of 127.0.0.1:{port} is not valid for the URL; use insecure=True" in str(
            diagnose(records, has_locustfile=False)
        )


@pytest.mark.parametrize(
    ("charset", "wanted", "kind"), [("utf-8", "Zoë", ""), ("latin-1", "Zoë", ""), ("x", "Eve", "-")]
)
def test_a_response_without_the_text_is_a_loss_of_its_own_kind(charset: str, wanted: str, kind: str) -> None:
    class Greeting(Shop):
        def do_GET(self) -> None:
            body = "Hello Zoë".encode("utf-8" if charset == "x" else charset)
            self.send_response(200)
            self.send_header("Content-Type", f"text/plain; charset={charset}")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Greeting) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        outcome = SingleShotClient("u", Settings(contains=wanted)).send("r1", "127.0.0.1", server.server_port)
        server.shutdown()

    if kind:
        assert kind_of(outcome, was_finished=False) == "http-error-without-text"
        assert outcome.detail == "status 200, without 'Eve'"
    else:
        assert outcome.request_class == "answered"


@pytest.mark.parametrize(("until", "kind"), [("ok", "answered"), ("done\n", "truncated-body")])
def test_a_stream_that_a_stopped_task_ends_cleanly_is_lost(until: str, kind: str) -> None:
    with scripted_server(lambda _: "ok") as server:
        outcome = SingleShotClient("u", Settings(until=until)).send("r1", "127.0.0.1", server.port)

    assert (kind_of(outcome, was_finished=False)) == kind


def test_a_server_without_tls_differs_from_a_reset(certificate: Path) -> None:
    with shop() as (plain, _), shop(certificate) as (secure, _):
        spoken_to_plain = SingleShotClient("u", Settings(scheme="https")).send("r1", "127.0.0.1", plain)
        spoken_to_secure = SingleShotClient("u", Settings()).send("r2", "127.0.0.1", secure)

    assert (spoken_to_plain.request_class, spoken_to_plain.status) == ("http-error", None)
    assert (spoken_to_plain.error or "").startswith("SSL")
    assert spoken_to_secure.request_class != "answered"


def test_a_redirect_reports_its_location() -> None:
    with shop() as (port, _):
        outcome = SingleShotClient("u", Settings()).send("r1", "127.0.0.1", port, path="/307")

    assert (outcome.request_class, outcome.detail) == ("http-error", "status 307 to /elsewhere")
