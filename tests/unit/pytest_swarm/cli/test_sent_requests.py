"""What `watch` sends, where it sends it, and which clients it reports as affected."""

from __future__ import annotations

import contextlib
import http.server
import importlib.metadata
import importlib.util
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.cli.main import main
from pytest_swarm.verdict.clients import keep_alive_lines
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.request import Request
from tests.unit.pytest_swarm.cli.test_held import once_begun, the_run
from tests.unit.pytest_swarm.cli.test_request_options import load
from tests.unit.pytest_swarm.cli.test_watch_clients import records

DEPLOY = ("--after", "1s", "--", "sh", "-c", "touch begun; sleep 1")


class Shop(http.server.ThreadingHTTPServer):
    """Its version is its address. `seen` has the method, the User-Agent and the body of each request."""

    request_queue_size = 128

    def __init__(self, address: str, port: int) -> None:
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        super().__init__((address, port), Handler)
        self.seen: set[tuple[str, str, bytes]] = set()


class Handler(http.server.BaseHTTPRequestHandler):
    server: Shop

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.seen.add((self.command, self.headers["User-Agent"], body))
        self.send_response(204)
        self.send_header("X-Version", str(self.server.server_address[0]))
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


@contextlib.contextmanager
def shop(address: str, port: int = 0) -> Iterator[Shop]:
    with Shop(address, port) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def ipv6() -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no ::1")


@pytest.mark.integration
@pytest.mark.usefixtures("ipv6")
def test_slow_uploads_follow_a_service_to_its_other_address(monkeypatch: pytest.MonkeyPatch) -> None:
    look_up = socket.getaddrinfo

    def both(host: str, *others: Any, **named: Any) -> list[Any]:
        hosts = ("127.0.0.1", "::1") if host == "localhost" else (host,)
        return [found for each in hosts for found in look_up(each, *others, **named)]

    monkeypatch.setattr(socket, "getaddrinfo", both)
    with shop("127.0.0.1") as old, shop("::1", old.server_port) as new:

        def move() -> None:
            # Right after a connection was accepted: one that waits in the backlog would be reset.
            old.process_request = lambda *request: (old.socket.close(), Shop.process_request(old, *request))  # type: ignore[method-assign]

        moving = once_begun(move)
        url = f"http://localhost:{old.server_port}/"
        main(["watch", url, "--rate", "5", "-d", "x" * 256, "--limit-rate", "1k", *DEPLOY])
        moving.join(10)

    assert "refused-no-listener" not in the_run()["kinds"]
    assert {each["target"].rpartition(":")[0] for each in records()} == {"127.0.0.1", "::1"}
    assert new.seen == {("POST", f"swarm-rollout/{importlib.metadata.version('pytest-swarm-rollout')}", b"x" * 256)}
    assert all(each["sent"] - each["connected"] >= 0.24 for each in records()[1:] if each["sent"])


@pytest.mark.integration
def test_a_refusal_at_both_addresses_is_a_loss() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        for host in ("127.0.0.1|::1", "::1|127.0.0.1"):
            record = SingleShotClient("u", Settings()).send("r1", host, taken.getsockname()[1])
            assert (record.request_class, record.error) == ("refused", "ECONNREFUSED")


@pytest.mark.integration
def test_another_server_of_the_same_ip_version_is_not_tried() -> None:
    with shop("127.0.0.1") as server:
        record = SingleShotClient("u", Settings()).send("r1", "127.0.0.2|127.0.0.1", server.server_port, method="POST")

    assert record.request_class == "refused"


@pytest.mark.parametrize(("own", "sent"), [("Firefox", {"user-agent": "Firefox"}), ("", {})])
def test_the_user_s_own_user_agent_wins(own: str, sent: dict[str, str]) -> None:
    assert Request(headers={"user-agent": own}).with_user_agent("ours").headers == sent


def test_an_empty_file_is_posted() -> None:
    Path("empty").touch()

    for data in ("@empty", ""):
        settings = load("-d", data)
        assert (settings.method, settings.body) == ("POST", b"")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--limit-rate", "1k"], "add --data"),
        (["-d", "x" * 100, "--limit-rate", "2"], "the limit is 30 s: raise --limit-rate"),
        (["-H", "Content-Type: application/grpc"], "gRPC needs HTTP/2: install the extra http2"),
    ],
)
def test_a_request_that_cannot_be_sent_is_refused_in_one_line(
    options: list[str], message: str, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    find = importlib.util.find_spec
    monkeypatch.setattr(importlib.util, "find_spec", lambda name, *rest: None if name == "h2" else find(name, *rest))
    with shop("127.0.0.1") as server:
        status = main(["watch", f"http://127.0.0.1:{server.server_port}/", *options, *DEPLOY])

    (line,) = capfd.readouterr().err.splitlines()
    assert status == 2
    assert message in line


def lines_for(is_keep_alive: Callable[[int], bool], is_lost: Callable[[int], bool]) -> list[str]:
    sent = [
        ClientRecord(
            f"r-{number:04d}",
            "127.0.0.1:80",
            number / 40,
            number / 40,
            request_class="timed-out" if is_lost(number) else "answered",
            keeps=is_keep_alive(number),
        )
        for number in range(600)
    ]
    return list(keep_alive_lines(balance(sent, [], split_into_phases(0, 15, []), len(sent)).entries, 0.0))


@pytest.mark.parametrize("start", range(200, 208))
def test_a_stall_is_not_blamed_on_the_kind_of_connection(start: int) -> None:
    """The keep-alive clients are all waiting after their first four requests."""
    waiting = range(start + 16, start + 300)

    assert not lines_for(lambda n: n % 4 == 0 and n not in waiting, lambda n: start <= n < start + 160)


def test_a_closed_port_affects_only_new_connections() -> None:
    (line,) = lines_for(lambda n: n % 4 == 0, lambda n: 200 <= n < 240 and n % 4 != 0)

    assert "lost 0 of 150; clients with new ones lost 30 of 450" in line
