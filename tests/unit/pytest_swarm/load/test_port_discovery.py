"""Requests go to a port that speaks HTTP, with or without TLS, whatever else a service publishes."""

from __future__ import annotations

import contextlib
import http.server
import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.load import port_discovery as module
from pytest_swarm.load import probe as prober
from pytest_swarm.load.port_discovery import choose, discover_port, find_entrance
from pytest_swarm.load.settings import BadLoad, parse_settings
from pytest_swarm.stack.compose_files import BadStack

SERVICES: dict[str, Any] = {
    "web": {},
    "edge": {"ports": [{"published": 80}, {"published": "443", "protocol": "tcp"}]},
    "admin": {"ports": [{"published": 8080}]},
    "dns": {"ports": [{"published": 53, "protocol": "udp"}]},
}


def test_where_the_requests_go() -> None:
    def by_url(url: str, updated: str = "web") -> tuple[str, int | None]:
        return find_entrance(SERVICES, updated, "", parse_settings({"url": url}).destination)

    assert by_url("https://shop.example/") == ("edge", 443)
    assert by_url("http://shop.example:8080/") == ("admin", 8080)
    assert by_url("http://shop.example/", "admin") == ("edge", 80)
    assert find_entrance(SERVICES, "admin", "") == ("admin", None)
    assert find_entrance(SERVICES, "web", "edge:443") == ("edge", 443)
    assert find_entrance(SERVICES, "web", ":8080") == ("admin", 8080)
    assert find_entrance({name: SERVICES[name] for name in ("web", "edge", "dns")}, "web", "") == ("edge", None)


@pytest.mark.parametrize(
    ("updated", "through", "complaint"),
    [
        ("web", "", r"web publishes no port, and edge and admin do: say where .* with --through"),
        ("dns", "", r"dns publishes no port, and edge and admin do"),
        ("web", "edge:81", r"--through is edge:81, and these TCP ports are published: edge:80, edge:443, admin:8080$"),
        ("web", ":53", r"--port is 53, and these TCP ports are published: edge:80, edge:443, admin:8080$"),
    ],
)
def test_an_entrance_that_is_none_is_refused(updated: str, through: str, complaint: str) -> None:
    with pytest.raises(BadStack, match=complaint):
        find_entrance(SERVICES, updated, through)


def test_without_any_port_the_advice_is_to_publish_one() -> None:
    with pytest.raises(BadStack, match=r"^no service publishes a TCP port: give one to dns, or to the proxy"):
        find_entrance({name: SERVICES[name] for name in ("web", "dns")}, "dns", "")


class Page(http.server.BaseHTTPRequestHandler):
    """Answers 404 where it has nothing."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/shop" else 404)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def banner() -> Iterator[int]:
    """A port that greets, as SSH does."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            with contextlib.suppress(OSError):
                while True:
                    connection, _ = server.accept()
                    connection.sendall(b"SSH-2.0-OpenSSH_9.9\r\n")
                    connection.close()

        threading.Thread(target=serve, daemon=True).start()
        yield server.getsockname()[1]
        server.shutdown(socket.SHUT_RDWR)


def test_the_port_that_speaks_http_is_found() -> None:
    """The question is asked in a container that has nothing but Python."""
    with banner() as ssh, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Page) as web:
        threading.Thread(target=web.serve_forever, args=(0.01,), daemon=True).start()
        question = {"addresses": ["127.0.0.1"], "ports": [ssh, web.server_port], "path": "/shop", "seconds": 5}
        source = prober.__file__
        printed = subprocess.run(
            [sys.executable, "-S", source, json.dumps(question)], capture_output=True, check=True, timeout=60
        ).stdout
        web.shutdown()

    assert printed.endswith(b"\n")
    assert json.loads(printed) == [[ssh, ["", 0]], [web.server_port, ["http", 200]]]


@pytest.mark.parametrize(
    ("plain", "encrypted", "spoken"),
    [
        (200, 0, ("http", 200)),
        (404, 0, ("http", 404)),
        (0, 200, ("https", 200)),
        (400, 404, ("https", 404)),
        # Traefik answers both on any port, and has the site on one of them.
        (404, 200, ("https", 200)),
        (404, 404, ("http", 404)),
        (0, 0, ("", 0)),
    ],
)
def test_whether_a_port_expects_tls(
    monkeypatch: pytest.MonkeyPatch, plain: int, encrypted: int, spoken: tuple[str, int]
) -> None:
    statuses = {"http": plain, "https": encrypted}
    monkeypatch.setattr(prober, "ask", lambda address, port, path, scheme, host: statuses[scheme])

    assert prober.scheme_of("127.0.0.1", 443, "/") == spoken


@pytest.mark.parametrize(
    ("answers", "scheme", "chosen"),
    [
        ({2222: ("", 0), 8080: ("http", 200)}, None, (8080, "http")),
        # Portainer's: a tunnel, the page without TLS, and with it.
        ({8000: ("http", 404), 9000: ("http", 200), 9443: ("https", 200)}, None, (9000, "http")),
        ({8000: ("http", 404), 9443: ("https", 200)}, None, (9443, "https")),
        ({80: ("http", 301), 443: ("https", 200)}, "https", (443, "https")),
        ({5432: ("", 0), 6379: ("", 0)}, None, (5432, "http")),
    ],
)
def test_the_port_that_answers_best_is_chosen(answers: Any, scheme: str | None, chosen: tuple[int, str]) -> None:
    assert choose(answers, scheme) == chosen


def answering(monkeypatch: pytest.MonkeyPatch, answers: Any) -> Any:
    """A swarm whose ports answer so."""
    monkeypatch.setattr(module.prober, "probe", lambda ports, **_: {port: answers[port] for port in ports})
    return SimpleNamespace(nodes=[SimpleNamespace(address="127.0.0.1")], network=None)


def test_whatever_port_gets_the_requests_it_is_asked_what_it_speaks(monkeypatch: pytest.MonkeyPatch) -> None:
    edge: Any = SimpleNamespace(name="edge", published_ports=[80, 443])
    web: Any = SimpleNamespace(name="web", published_ports=[8443])
    swarm = answering(monkeypatch, {80: ("", 0), 443: ("https", 200), 8443: ("https", 200)})
    encrypted = {"port": 443, "scheme": "https"}

    assert discover_port(swarm, edge, {"path": "/"}, 443) == ({"path": "/", **encrypted}, "")
    assert discover_port(swarm, web, {}, None) == ({"port": 8443, "scheme": "https"}, "")
    assert discover_port(swarm, web, {"scheme": "http"}, None) == ({"port": 8443, "scheme": "http"}, "")
    assert discover_port(swarm, web, {"locustfile": "f.py"}, None)[0]["scheme"] == "https"
    note = "requests go to port 443 of edge, not to 80: --port says otherwise"
    assert discover_port(swarm, edge, {}, None) == (encrypted, note)
    with pytest.raises(BadStack, match=r"^web publishes 8443: say where requests go, with --through SERVICE:PORT$"):
        discover_port(swarm, web, {}, 81)


def test_a_url_leads_to_its_port(monkeypatch: pytest.MonkeyPatch) -> None:
    edge: Any = SimpleNamespace(name="edge", published_ports=[8080, 443, 8443])
    swarm = answering(monkeypatch, {8080: ("http", 404), 443: ("https", 404), 8443: ("https", 200)})

    def port(url: str, **words: str) -> Any:
        settled, note = discover_port(swarm, edge, {"url": url, **words}, None)
        parse_settings(settled)
        return settled["port"], bool(note)

    assert port("https://shop.example/") == (443, False)
    assert port("https://shop.example:8443/") == (8443, False)
    assert port("https://shop.example/", connect_to="shop.example:443::8443") == (8443, False)
    assert port("https://shop.example/", connect_to="other.example:443::8443") == (443, False)
    # Nothing is published at 80.
    assert port("http://shop.example/") == (8080, True)
    with pytest.raises(BadLoad, match=r"the URL leads to port 81, and edge publishes 8080 and 443 and 8443: say which"):
        port("http://shop.example:81/")


class Proxy(http.server.BaseHTTPRequestHandler):
    """Finds the service behind it only after a while, and then only by its name; hints come before each answer."""

    questions = 0

    def do_GET(self) -> None:
        type(self).questions += 1
        self.send_response_only(103)
        self.send_header("Link", "</site.css>; rel=preload")
        self.end_headers()
        is_found = self.questions > 3 and self.headers["Host"] == "shop.example"
        self.send_response(200 if is_found else 404)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.mark.parametrize(
    ("words", "is_proxied", "questions"),
    [
        ({"headers": {"Host": "shop.example"}}, True, 4),
        ({"url": "http://shop.example/"}, False, 4),
        # Here it is the service itself that has nothing, and there that is right.
        ({}, False, 1),
        ({"expect": "200,404"}, True, 1),
    ],
)
def test_requests_wait_until_a_proxy_has_found_the_service(
    monkeypatch: pytest.MonkeyPatch, words: dict[str, Any], is_proxied: bool, questions: int
) -> None:
    monkeypatch.setattr(module.prober, "_PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(Proxy, "questions", 0)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        edge: Any = SimpleNamespace(name="edge", published_ports=[server.server_port])
        swarm: Any = SimpleNamespace(nodes=[SimpleNamespace(address="127.0.0.1")], network=None)
        settled, _ = discover_port(swarm, edge, words, None, is_proxied=is_proxied)
        server.shutdown()

    assert settled["port"] == server.server_port
    assert Proxy.questions == questions
