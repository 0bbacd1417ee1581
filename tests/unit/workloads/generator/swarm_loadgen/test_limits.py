"""Whatever a server sends, the client records the request in bounded memory and quotes no secret."""

from __future__ import annotations

import contextlib
import socket
import tracemalloc
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.kinds import describe_kind, kind_of
from swarm_loadgen import http_client
from swarm_loadgen.config import HeldClients
from swarm_loadgen.held_connections import NotOpened, open_websocket
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord
from tests.unit.workloads.generator.swarm_loadgen.test_http_client import raw_server, read_until

pytestmark = pytest.mark.integration

OK = b"HTTP/1.1 200 OK\r\n"
MIB = 1024 * 1024
FILLER = [b"x" * MIB] * 48


def serving(pieces: Iterable[bytes]) -> contextlib.AbstractContextManager[int]:
    def serve(connection: socket.socket) -> None:
        read_until(connection, b"\r\n\r\n")
        with contextlib.suppress(OSError):
            for piece in pieces:
                connection.sendall(piece)

    return raw_server(serve)


def record_of(*pieces: bytes, **settings: Any) -> ClientRecord:
    with serving(pieces) as port:
        return SingleShotClient("u", Settings(**settings)).send("r1", "127.0.0.1", port)


@contextlib.contextmanager
def within_memory(most: int) -> Any:
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < most
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "rest",
    [
        b"Content-Length: 99999999999999999999\r\n\r\nok",
        b"Content-Length: 9000000000000000\r\n\r\nok",
        b"Transfer-Encoding: chunked\r\n\r\nffffffffffffffffffff\r\nok",
        b"Transfer-Encoding: chunked\r\n\r\n-9\r\nok",
    ],
)
def test_an_impossible_length_is_a_truncated_response(rest: bytes) -> None:
    assert record_of(OK, rest).request_class == "truncated"


@pytest.mark.parametrize(
    ("head", "end"),
    [
        (b"Content-Length: %d\r\n\r\n" % (48 * MIB), b""),
        (b"Transfer-Encoding: chunked\r\n\r\n%x\r\n" % (48 * MIB), b"\r\n0\r\n\r\n"),
        (b"\r\n", b""),
    ],
    ids=["length", "chunked", "until-closed"],
)
@pytest.mark.parametrize("allows_endless_response", [False, True])
def test_a_large_body_is_counted_but_not_held(head: bytes, end: bytes, allows_endless_response: bool) -> None:
    with within_memory(16 * MIB):
        record = record_of(OK, head, *FILLER, end, allows_endless_response=allows_endless_response)

    assert (record.request_class, record.stage, record.body_bytes) == ("answered", "done", 48 * MIB)


def test_truncation_is_seen_beyond_the_limit() -> None:
    assert record_of(OK, b"Content-Length: %d\r\n\r\n" % (48 * MIB + 1), *FILLER).request_class == "truncated"


@pytest.mark.parametrize(
    ("expected", "error"),
    [
        ({"contains": "total"}, None),
        ({"contains": "absent"}, "without-text"),
        ({"until": "[DONE]"}, None),
        ({"until": "total"}, "without-end"),
    ],
)
def test_expected_texts_are_found_beyond_the_limit(expected: dict[str, str], error: str | None) -> None:
    assert record_of(OK, b"\r\n", *FILLER[:9], b"to", b"tal", FILLER[0], b"[DONE]\n", **expected).error == error


def test_a_connection_is_reused_after_a_large_body() -> None:
    def serve(connection: socket.socket) -> None:
        for _ in range(2):
            read_until(connection, b"\r\n\r\n")
            connection.sendall(OK + b"Content-Length: %d\r\n\r\n" % (9 * MIB) + b"x" * 9 * MIB)

    client = SingleShotClient("u", Settings(keep_alive=True))
    with raw_server(serve) as port:
        records = [client.send(name, "127.0.0.1", port) for name in ("r1", "r2")]
        client.close()

    assert [(each.request_class, each.reused) for each in records] == [("answered", False), ("answered", True)]


@pytest.mark.parametrize(
    "headers",
    [b"Set-Cookie: a=1\r\n" * 500, b"Content-Security-Policy: " + b"x" * 100_000 + b"\r\n"],
    ids=["many", "long"],
)
def test_headers_that_browsers_accept_are_good(headers: bytes) -> None:
    assert record_of(OK, headers, b"\r\n").request_class == "answered"


@pytest.mark.parametrize(
    "head",
    [OK + b"Link: %b\r\n" % (b"x" * 1000) * 300, OK + b"Link: " + FILLER[0], b"HTTP/1.1 103 \r\n\r\n" * 20_000],
    ids=["many", "long", "interim"],
)
def test_larger_headers_name_the_limit(head: bytes) -> None:
    record = record_of(head)

    assert "limit of 256 KiB" in str(record.detail)
    assert "limit of 256 KiB" in describe_kind(kind_of(record, was_finished=False))


@pytest.mark.parametrize(
    "line",
    [
        b"ERR unknown command GET /orders?key=opensesame\r\n",
        b"denied: opensesame for jane@example.com with token=hunter2\r\n",
        b"\x1b[2J\x07\x00open\x1b[0msesame " + b"word " * 10_000 + b"\r\n",
        b"HTTP/opensesame 200 OK\r\n\r\n",
    ],
    ids=["query", "filters", "control", "protocol"],
)
def test_a_response_that_is_not_http_is_quoted_safely(line: bytes) -> None:
    record = record_of(line, mask=Mask.of(["opensesame"]))

    detail = str(record.detail)
    assert record.request_class == "http-error"
    assert not any(secret in detail for secret in ("sesame", "jane", "hunter2"))
    assert detail.isprintable()
    assert len(detail) < 250


def test_our_own_fault_is_not_a_loss(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_client, "assess", lambda *_: 1 / 0)
    record = record_of(OK, b"\r\n")

    assert (record.request_class, record.error) == ("unsent", "ZeroDivisionError")


def websocket_to(port: int) -> Any:
    client = SingleShotClient("u", Settings())
    return open_websocket(
        client,
        SimpleNamespace(next=lambda: ("127.0.0.1", port)),
        f"ws://127.0.0.1:{port}/",
        {},
        30.0,
        HeldClients(),
    )


@pytest.mark.parametrize(
    ("frames", "how"),
    [
        ([b"\x82\x7f" + (48 * MIB).to_bytes(8, "big"), *FILLER], "closed-1001"),
        ([b"\x01\x00", *[b"\x00\x7e\xff\xff" + b"x" * 0xFFFF] * 100, b"\x80\x00"], "closed-1001"),
        ([b"\x81\x01\xff"], "not-websocket"),
    ],
    ids=["one-frame", "fragments", "not-utf-8"],
)
def test_websocket_messages_are_not_held(frames: list[bytes], how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("websocket._handshake._validate", lambda *_: (True, None))

    def serve(connection: socket.socket) -> None:
        read_until(connection, b"\r\n\r\n")
        with contextlib.suppress(OSError):
            for piece in (b"HTTP/1.1 101 \r\n\r\n", *frames, b"\x88\x08\x03\xe9secret"):
                connection.sendall(piece)
            while connection.recv(100):
                pass

    with raw_server(serve) as port, within_memory(4 * MIB), contextlib.closing(websocket_to(port)) as held:
        assert held.wait_for_disconnect() == how


@pytest.mark.parametrize(
    ("pieces", "reason"),
    [
        ([OK, b"Content-Length: 99999999999999999999\r\n\r\n", *FILLER[:2]], "returns 200"),
        ([OK, b"Link: ", FILLER[0]], "limit of 256 KiB"),
    ],
    ids=["body", "headers"],
)
def test_a_websocket_handshake_is_bounded(pieces: list[bytes], reason: str) -> None:
    with serving(pieces) as port, pytest.raises(NotOpened, match=reason):
        websocket_to(port)
