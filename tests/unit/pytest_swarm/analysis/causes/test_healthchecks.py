"""Each advised healthcheck, run with the real program, passes only while the service responds."""

from __future__ import annotations

import contextlib
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator, Sequence
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import yaml

from orchestrator.model.node import NodeRole
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.healthchecks import (
    candidate_checks,
    combined,
    default_check,
    paths_to_check,
    requested_paths,
)
from tests.support.reserved_port import reserved_port
from tests.unit.orchestrator.manager.port import self_signed


def checks(port: int, path: str = "/") -> list[Sequence[str]]:
    return [check for commands in candidate_checks(port, [path]) for check in commands]


COUNT = len(checks(80))


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    """A TLS context with an untrusted certificate."""
    own, path = self_signed("shop", NodeRole.WORKER), tmp_path_factory.mktemp("certificate") / "shop.pem"
    path.write_text(own.key_pem + own.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return context


@contextlib.contextmanager
def server(status: int, secure: ssl.SSLContext | None, port: int = 0, host: str = "") -> Iterator[int]:
    """Respond to every request with this status. Yield the port."""

    class Shop(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status if host in self.headers["Host"] else 400)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """Keep the access log out of the test's output."""

    with HTTPServer(("127.0.0.1", port), Shop) as shop:
        if secure:
            shop.socket = secure.wrap_socket(shop.socket, server_side=True)
        thread = threading.Thread(target=shop.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield shop.server_port
        finally:
            shop.shutdown()
            thread.join()


def passes(check: Sequence[str]) -> bool:
    return subprocess.run(check, capture_output=True, timeout=30, check=False).returncode == 0


@pytest.mark.integration
@pytest.mark.parametrize("index", range(COUNT))
def test_a_check_passes_only_while_the_service_responds(index: int, secure: ssl.SSLContext) -> None:
    words = " ".join(checks(80)[index])
    context = secure if "https://" in words else None
    with reserved_port() as port:  # or another process may listen there as soon as the server has closed
        check = checks(port)[index]
        if shutil.which(check[0]) is None:
            pytest.skip(f"this machine has no {check[0]}")
        with server(200, context, port):
            assert passes(check)
        assert not passes(check)

    with server(503, context) as port:
        check = checks(port)[index]
        assert passes(check) is (not requested_paths(check))


def test_every_check_uses_the_ipv4_loopback_address() -> None:
    """For `localhost`, BusyBox's wget tries only `::1`, where a server on 0.0.0.0 does not listen."""
    for check in [
        *checks(80, "/"),
        default_check(80, speaks_http=True),
        default_check(9000, speaks_http=False),
    ]:
        assert "127.0.0.1" in " ".join(check)
        assert "localhost" not in " ".join(check)


def test_the_path_that_clients_request_comes_first() -> None:
    first, *_ = checks(80, "/ready/~1")

    assert first == ("curl", "-f", "http://127.0.0.1:80/ready/~1")


def test_a_path_that_would_need_quotes_is_left_out() -> None:
    assert not any("it's" in " ".join(check) for check in checks(80, "/it's"))


def test_a_compose_file_has_the_same_command() -> None:
    """Compose would interpolate a single `$` as a variable."""
    for check in [*checks(80, "/ready"), ("sh", "-c", 'test "$HOME"')]:
        test = yaml.safe_load(fixes.render([fixes.healthcheck(check)]))["healthcheck"]["test"]

        assert [word.replace("$$", "$") for word in test] == ["CMD", *check]
        assert "$" not in " ".join(test).replace("$$", "")


@pytest.mark.integration
def test_each_program_can_send_the_host_header() -> None:
    with server(200, None, host="shop.test") as port:
        without, with_host, *_ = candidate_checks(port, ["/"], ["it's", "shop.test"])

        assert {passes(check) for check in without if shutil.which(check[0])} == {False}
        assert {passes(check) for check in with_host if shutil.which(check[0])} == {True}


@pytest.mark.integration
@pytest.mark.parametrize("old", ["true", "false"])
@pytest.mark.parametrize("new", ["true", "false"])
def test_a_combined_check_is_never_weaker(old: str, new: str) -> None:
    for existing in (["CMD", old, "a b"], ["CMD-SHELL", f"{old} && exit 0 || exit 1"]):
        assert passes(combined(existing, [new])) is (old == new == "true")


def test_a_check_requests_a_route_that_succeeded_and_has_no_id_or_secret() -> None:
    routes = {"item": "/items/42", "key": "/hunter", "list": "/items?page=2", "about": "/about"}

    def redact(text: str) -> str:
        return text.replace("hunter", "*")

    assert paths_to_check(routes, (), redact) == ["/items", "/about", "/"]
    assert paths_to_check(routes, {"about"}, redact) == ["/about"]


def test_a_database_is_checked_with_its_own_client():
    (tried,) = candidate_checks(5432, [])

    assert tried[0] == default_check(5432, speaks_http=True) == ("pg_isready", "-h", "127.0.0.1")
