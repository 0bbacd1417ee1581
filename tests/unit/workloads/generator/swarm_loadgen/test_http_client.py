"""The client by itself, without Locust: bodies sent slowly, and connections that end while they are sent."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
from collections.abc import Callable, Iterator

import pytest

from pytest_swarm.load.first_responses import diagnose
from swarm_loadgen.assessment import held_seconds
from swarm_loadgen.http_client import Moment, Settings, SingleShotClient
from tests.unit.pytest_swarm.scripted_server import scripted_server


@contextlib.contextmanager
def raw_server(serve: Callable[[socket.socket], None]) -> Iterator[int]:
    """Serve one connection."""

    def run() -> None:
        connection, _ = listener.accept()
        with connection:
            serve(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        yield listener.getsockname()[1]
        thread.join(timeout=5.0)


def read_until(connection: socket.socket, end: bytes) -> list[bytes]:
    pieces = [connection.recv(65536)]
    while not b"".join(pieces).endswith(end):
        pieces.append(connection.recv(65536))
    return pieces


@pytest.mark.integration
def test_a_slow_body_is_sent_in_pieces() -> None:
    pieces: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        pieces.extend(read_until(connection, b"end"))
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    body = b"x" * 997 + b"end"
    with raw_server(serve) as port:
        outcome = SingleShotClient("u", Settings()).send(
            "r1", "127.0.0.1", port, method="POST", body=body, body_seconds=0.5
        )

    received = b"".join(pieces)
    assert outcome.request_class == "answered"
    assert outcome.finished_monotonic - outcome.started_monotonic >= 0.5
    assert len(pieces) >= 5
    assert received.endswith(b"\r\n\r\n" + body)
    assert b"Content-Length: 1000\r\n" in received
    assert b"Transfer-Encoding" not in received


@pytest.mark.integration
@pytest.mark.parametrize("size", [0, 1, 7])
def test_a_tiny_body_can_be_slow_too(size: int) -> None:
    with scripted_server(lambda _: "ok") as server:
        outcome = SingleShotClient("u", Settings()).send(
            "r1", "127.0.0.1", server.port, method="POST", body=b"x" * size, body_seconds=0.05
        )

    assert outcome.request_class == "answered"


@pytest.mark.integration
def test_a_reset_while_the_body_is_sent() -> None:
    def serve(connection: socket.socket) -> None:
        read_until(connection, b"x")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    with raw_server(serve) as port:
        outcome = SingleShotClient("u", Settings()).send(
            "r1", "127.0.0.1", port, method="POST", body=b"x" * 1000, body_seconds=1.0
        )

    assert (outcome.request_class, outcome.stage) == ("reset", "send")
    assert outcome.error in ("ECONNRESET", "EPIPE")


@pytest.mark.integration
@pytest.mark.parametrize("interim", ["102 ", "103 Early Hints\r\nLink: </a.css>; rel=preload"])
def test_interim_responses_are_skipped(interim: str) -> None:
    def serve(connection: socket.socket) -> None:
        for body in (b"one", b"two"):
            read_until(connection, b"\r\n\r\n")
            connection.sendall(f"HTTP/1.1 {interim}\r\n\r\n".encode() * 2)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n" + body)

    client = SingleShotClient("u", Settings(keep_alive=True))
    with raw_server(serve) as port:
        responses = [(client.send(name, "127.0.0.1", port).status, client.response.body) for name in ("r1", "r2")]
        client.close()

    assert responses == [(200, b"one"), (200, b"two")]


@pytest.mark.integration
def test_an_unrequested_protocol_switch_is_a_response() -> None:
    def serve(connection: socket.socket) -> None:
        read_until(connection, b"\r\n\r\n")
        connection.sendall(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: shop\r\n\r\n")

    with raw_server(serve) as port:
        record = SingleShotClient("u", Settings()).send("r1", "127.0.0.1", port)

    assert (record.request_class, record.status) == ("http-error", 101)


@pytest.mark.integration
def test_the_time_of_a_request_counts_from_when_it_was_due() -> None:
    with scripted_server(lambda _: "ok") as server:
        due = Moment.now().after(-3.0)
        outcome = SingleShotClient("u", Settings()).send("r1", "127.0.0.1", server.port, due=due)

    assert outcome.finished_monotonic - outcome.started_monotonic >= 3.0
    assert outcome.lateness >= 3.0
    assert (outcome.scheduled, outcome.started_monotonic) == due


@pytest.mark.integration
@pytest.mark.usefixtures("without_dns")
def test_a_dns_failure_differs_from_a_refused_connection() -> None:
    client = SingleShotClient("u", Settings())
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        closed = client.send("r1", "127.0.0.1", taken.getsockname()[1])
    nameless = client.send("r2", "name.invalid", 80)

    assert (closed.request_class, closed.error) == ("refused", "ECONNREFUSED")
    assert (nameless.request_class, nameless.error) == ("refused", "gaierror")


@pytest.mark.integration
def test_a_response_reports_how_long_its_request_was_held() -> None:
    with scripted_server(lambda identity: identity) as server:
        client = SingleShotClient("u", Settings())
        records = [client.send(action, "127.0.0.1", server.port) for action in ("held", "ok")]

    assert [record.held_seconds for record in records] == [0.25, None]


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("held;dur=1200", 1.2),
        ("cache;dur=2, held; dur=0.5", 0.0005),
        ("held;dur=1200, held;dur=300", 1.5),  # through two ingresses
        ("held;dur=0", None),
        ("held;dur=soon", None),
        ("held", None),
        ("upheld;dur=3", None),
        ("", None),
    ],
)
def test_how_long_a_request_was_held_is_read_from_the_header(header: str, seconds: float | None) -> None:
    assert held_seconds([header]) == seconds


@pytest.mark.integration
def test_a_client_keeps_its_cookies_and_reports_replaced_ones() -> None:
    """A service that no longer knows a session starts a new one."""
    heads: list[bytes] = []
    given = iter([b"session=1; Path=/", b"theme=dark", b"session=2", b"theme=; Max-Age=0", b""])

    def serve(connection: socket.socket) -> None:
        for cookie in given:
            heads.extend(read_until(connection, b"\r\n\r\n"))
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nSet-Cookie: " + cookie + b"\r\n\r\n")

    client = SingleShotClient("u", Settings(keep_alive=True, keeps_cookies=True))
    with raw_server(serve) as port:
        records = [client.send(f"r{number}", "127.0.0.1", port) for number in range(5)]
        client.close()

    sent = [line for head in heads for line in head.split(b"\r\n") if line.startswith(b"Cookie")]
    assert sent == [
        b"Cookie: session=1",
        b"Cookie: session=1; theme=dark",
        b"Cookie: session=2; theme=dark",
        b"Cookie: session=2",
    ]
    replaced = [record.shape and record.shape.replaced_cookies for record in records]
    assert replaced == [(), (), ("session",), ("theme",), ()]


@pytest.mark.integration
@pytest.mark.parametrize("settings", [b"", b"\0\x05\0\0\x40\0"], ids=["empty", "with-a-setting"])
def test_a_server_that_speaks_only_http2_is_known_by_its_first_frame(settings: bytes) -> None:
    def serve(connection: socket.socket) -> None:
        read_until(connection, b"\r\n\r\n")
        connection.sendall(len(settings).to_bytes(3, "big") + b"\x04\0\0\0\0\0" + settings)

    with raw_server(serve) as port:
        outcome = SingleShotClient("u", Settings()).send("r1", "127.0.0.1", port)

    assert (outcome.request_class, outcome.error) == ("http-error", "only-http2")
    assert str(diagnose([outcome], has_locustfile=False)).startswith(
        f"127.0.0.1:{port} supports only HTTP/2, as gRPC does; use "
    )


@pytest.mark.integration
def test_a_keep_alive_connection_outlives_the_withdrawal_of_its_target() -> None:
    """The client leaves the target only when the server closes the connection, and opens no other until then."""
    client = SingleShotClient("u", Settings(keep_alive=True))
    listed = [("127.0.0.2", 8080)]
    with scripted_server(lambda request_id: "close" if request_id == "last" else "ok") as server:
        withdrawn = ("127.0.0.1", server.port)
        client.send("first", *withdrawn)

        assert client.usable_targets([withdrawn, *listed]) == [withdrawn, *listed]
        assert client.usable_targets(listed) == [withdrawn]
        last = client.send("last", *withdrawn)
        assert (last.request_class, last.reused) == ("closed-early", True)
        assert client.usable_targets(listed) == listed


@pytest.mark.integration
def test_a_withdrawn_target_that_closed_an_idle_connection_gets_no_further_request() -> None:
    def serve(connection: socket.socket) -> None:
        read_until(connection, b"\r\n\r\n")
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    client = SingleShotClient("u", Settings(keep_alive=True))
    with raw_server(serve) as port:
        client.send("r1", "127.0.0.1", port)

    assert client.usable_targets([("127.0.0.2", 8080)]) == [("127.0.0.2", 8080)]
