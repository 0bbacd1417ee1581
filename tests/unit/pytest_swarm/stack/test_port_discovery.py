"""Requests go to a port that speaks HTTP, with or without TLS, whatever else a service publishes."""

from __future__ import annotations

import contextlib
import dataclasses
import http.server
import socket
import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.cluster.compose.compose_files import BadStack
from pytest_swarm.load import probe as prober
from pytest_swarm.stack.port_discovery import choose, discover_port


class Page(http.server.BaseHTTPRequestHandler):
    """Responds with 404 to unknown paths."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/shop" else 404)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def banner() -> Iterator[int]:
    """A port that sends a banner, as SSH does."""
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


@pytest.mark.integration
def test_the_port_that_speaks_http_is_found() -> None:
    """The node's address is not reachable from here, but each of its ports is forwarded."""
    with banner() as ssh, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Page) as web:
        threading.Thread(target=web.serve_forever, args=(0.01,), daemon=True).start()
        forwarded = {22: ssh, 80: web.server_port}
        found = prober.probe(["192.0.2.1"], [22, 80], "/shop", 5, way=lambda _, port: ("127.0.0.1", forwarded[port]))
        web.shutdown()

    assert found == {22: ("", 0), 80: ("http", 200)}


@pytest.mark.parametrize(
    ("plain", "encrypted", "spoken"),
    [
        (200, 0, ("http", 200)),
        (404, 0, ("http", 404)),
        (0, 200, ("https", 200)),
        (400, 404, ("https", 404)),
        # Traefik accepts HTTP and HTTPS on any port, and serves the site on one of them.
        (404, 200, ("https", 200)),
        (404, 404, ("http", 404)),
        (0, 0, ("", 0)),
    ],
)
def test_whether_a_port_expects_tls(
    monkeypatch: pytest.MonkeyPatch, plain: int, encrypted: int, spoken: tuple[str, int]
) -> None:
    statuses = {"http": plain, "https": encrypted}
    monkeypatch.setattr(prober, "request_status", lambda address, port, path, scheme, *_: statuses[scheme])

    assert prober.scheme_of("127.0.0.1", 443, "/") == spoken


@pytest.mark.parametrize(
    ("responses", "scheme", "chosen"),
    [
        ({2222: ("", 0), 8080: ("http", 200)}, None, (8080, "http")),
        # Portainer's: a tunnel, the page without TLS, and with it.
        ({8000: ("http", 404), 9000: ("http", 200), 9443: ("https", 200)}, None, (9000, "http")),
        ({8000: ("http", 404), 9443: ("https", 200)}, None, (9443, "https")),
        ({80: ("http", 301), 443: ("https", 200)}, "https", (443, "https")),
        ({5432: ("", 0), 6379: ("", 0)}, None, (5432, "http")),
    ],
)
def test_the_port_with_the_best_response_is_chosen(responses: Any, scheme: str | None, chosen: tuple[int, str]) -> None:
    assert choose(responses, scheme) == chosen


def discover(swarm: Any, entrance: Any, keywords: dict[str, Any], port: int | None, **options: bool) -> Any:
    """The port, the scheme and the note. No other setting may change."""
    settings = parse_settings(keywords)
    found, note = discover_port(swarm, entrance, settings, port, scheme_is_given="scheme" in keywords, **options)
    assert dataclasses.replace(found, port=settings.port, scheme=settings.scheme) == settings
    return found.port, found.scheme, note


def swarm_responding(monkeypatch: pytest.MonkeyPatch, responses: Any) -> Any:
    """A swarm whose ports return these responses."""
    monkeypatch.setattr(prober, "probe", lambda _, ports, *__: {port: responses[port] for port in ports})
    return SimpleNamespace(nodes=[SimpleNamespace(address="127.0.0.1")], network=None)


def test_the_scheme_of_the_chosen_port_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    edge: Any = SimpleNamespace(name="edge", published_ports=[80, 443])
    web: Any = SimpleNamespace(name="web", published_ports=[8443])
    swarm = swarm_responding(monkeypatch, {80: ("", 0), 443: ("https", 200), 8443: ("https", 200)})

    assert discover(swarm, edge, {"path": "/cart"}, 443) == (443, "https", "")
    assert discover(swarm, web, {}, None) == (8443, "https", "")
    assert discover(swarm, web, {"scheme": "http"}, None) == (8443, "http", "")
    assert discover(swarm, web, {"locustfile": "f.py"}, None)[1] == "https"
    note = "requests go to port 443 of edge, not to 80: change that with --port"
    assert discover(swarm, edge, {}, None) == (443, "https", note)
    with pytest.raises(BadStack, match=r"^web publishes 8443: choose the target with --through SERVICE:PORT$"):
        discover(swarm, web, {}, 81)


def test_a_url_leads_to_its_port(monkeypatch: pytest.MonkeyPatch) -> None:
    edge: Any = SimpleNamespace(name="edge", published_ports=[8080, 443, 8443])
    swarm = swarm_responding(monkeypatch, {8080: ("http", 404), 443: ("https", 404), 8443: ("https", 200)})

    def port(url: str, **words: str) -> Any:
        chosen, scheme, note = discover(swarm, edge, {"url": url, **words}, None)
        assert url.startswith(f"{scheme}:")
        return chosen, bool(note)

    assert port("https://shop.example/") == (443, False)
    assert port("https://shop.example:8443/") == (8443, False)
    assert port("https://shop.example/", connect_to="shop.example:443::8443") == (8443, False)
    assert port("https://shop.example/", connect_to="other.example:443::8443") == (443, False)
    # Nothing is published at 80.
    assert port("http://shop.example/") == (8080, True)
    with pytest.raises(BadLoad, match=r"URL points to port 81, but edge publishes 8080 and 443 and 8443: choose one"):
        port("http://shop.example:81/")


class Proxy(http.server.BaseHTTPRequestHandler):
    """Discovers its backend after a delay, and routes only by host name; early hints precede each response."""

    request_count = 0

    def do_GET(self) -> None:
        type(self).request_count += 1
        self.send_response_only(103)
        self.send_header("Link", "</site.css>; rel=preload")
        self.end_headers()
        is_found = self.request_count > 3 and self.headers["Host"] == "shop.example"
        self.send_response(200 if is_found else 404)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.mark.integration
@pytest.mark.parametrize(
    ("words", "is_proxied", "request_count"),
    [
        ({"headers": {"Host": "shop.example"}}, True, 4),
        ({"url": "http://shop.example/"}, False, 4),
        # Here the 404 comes from the service itself; in the next case it is an accepted status.
        ({}, False, 1),
        ({"expect": "200,404"}, True, 1),
    ],
)
def test_requests_wait_until_a_proxy_has_found_the_service(
    monkeypatch: pytest.MonkeyPatch, words: dict[str, Any], is_proxied: bool, request_count: int
) -> None:
    monkeypatch.setattr(prober, "_PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(Proxy, "request_count", 0)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        edge: Any = SimpleNamespace(name="edge", published_ports=[server.server_port])
        swarm: Any = SimpleNamespace(nodes=[SimpleNamespace(address="127.0.0.1")], network=None)
        port, *_ = discover(swarm, edge, words, None, is_proxied=is_proxied)
        server.shutdown()

    assert port == server.server_port
    assert Proxy.request_count == request_count
