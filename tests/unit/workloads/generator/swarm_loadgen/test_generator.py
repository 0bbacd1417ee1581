"""The load generator as a process: its own trouble is never the service's, and HTTP/2 is used as clients use it."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import DataReceived, RequestReceived, StreamEnded
from h2.exceptions import ProtocolError

from swarm_loadgen.record import ClientRecord
from tests.unit.pytest_swarm.locust_runs import config_for, records_in, run_closed, run_locust, start_locust
from tests.unit.pytest_swarm.scripted_server import on_a_thread, scripted_server

pytestmark = pytest.mark.integration

GOOD = [(":status", "200"), ("content-type", "application/grpc"), ("grpc-status", "0")]


def test_a_full_disk_ends_it_with_the_file_s_name(tmp_path: Path) -> None:
    (tmp_path / "requests.jsonl").symlink_to("/dev/full")
    with scripted_server(lambda _: "ok") as server:
        status, output = run_locust(config_for(tmp_path, f"127.0.0.1:{server.port}", rate=20, late_after=60))

    assert status == 1
    assert output.splitlines()[-1] == f"cannot write {tmp_path}/requests.jsonl: No space left on device"


def test_its_own_stall_is_not_a_timeout(tmp_path: Path) -> None:
    """The stall outlasts the read timeout and the limit of the whole request. The response follows it."""

    def stall(_: str) -> str:
        os.kill(locust.pid, signal.SIGSTOP)
        time.sleep(3.5)
        os.kill(locust.pid, signal.SIGCONT)
        time.sleep(0.05)
        return "ok"

    with scripted_server(stall) as server:
        target = f"127.0.0.1:{server.port}"
        config = config_for(tmp_path, target, rate=1, requests=1, late_after=60, connect_timeout=0.4, read_timeout=2)
        locust = start_locust(config, tmp_path)
        assert locust.wait() == 0

    (record,) = records_in(tmp_path / "requests.jsonl")
    assert record.request_class == "answered"
    assert (record.stalled or 0) > 3


class GrpcProxy:
    """Accepts HTTP/1.1 and fails it, as nginx does. `respond` gets each complete call and how often it has come."""

    def __init__(self, respond: Callable[[H2Connection, int, int], None]) -> None:
        self._respond = respond
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self.seen: Counter[str] = Counter()
        self.pieces: list[bytes] = []

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _serve(self, connection: socket.socket) -> None:
        h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        h2.initiate_connection()
        identities = {}
        with connection, contextlib.suppress(OSError, ProtocolError):
            while data := connection.recv(65536):
                if data.startswith(b"POST"):
                    connection.sendall(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n")
                    return
                for event in h2.receive_data(data):
                    if isinstance(event, RequestReceived):
                        identities[event.stream_id] = dict(event.headers)["x-request-id"]
                    elif isinstance(event, DataReceived):
                        self.pieces.append(event.data)
                        h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    elif isinstance(event, StreamEnded):
                        self.seen[identities[event.stream_id]] += 1
                        self._respond(h2, event.stream_id, self.seen[identities[event.stream_id]])
                connection.sendall(h2.data_to_send())


def call(directory: Path, server: GrpcProxy, calls: int, **settings: Any) -> list[ClientRecord]:
    settings |= {"method": "POST", "headers": {"Content-Type": "application/grpc+proto"}}
    with on_a_thread(server):
        return run_closed(directory, f"127.0.0.1:{server.port}", users=1, requests=calls, **settings)


def test_a_call_that_was_not_processed_is_sent_again(tmp_path: Path) -> None:
    def respond(h2: H2Connection, stream: int, attempt: int) -> None:
        number = len(server.seen)
        if number == 1 and attempt == 1:
            h2.close_connection(last_stream_id=0)
        elif (number == 2 and attempt == 1) or number == 3:
            h2.reset_stream(stream, ErrorCodes.REFUSED_STREAM)
        elif number == 4:
            h2.reset_stream(stream, ErrorCodes.INTERNAL_ERROR)
        else:
            h2.send_headers(stream, GOOD, end_stream=True)

    server = GrpcProxy(respond)
    records = call(tmp_path, server, 4)

    assert [each.request_class for each in records] == ["answered", "answered", "closed-early", "reset"]
    assert [each.sent_again for each in records] == [True, True, True, None]
    assert list(server.seen.values()) == [2, 2, 4, 1]


def test_a_call_is_judged_by_its_status_and_headers(tmp_path: Path) -> None:
    heads = {
        None: [*GOOD, *(("set-cookie", f"c{number}={'x' * 500}") for number in range(200))],
        "grpc-none": [(":status", "200"), ("content-type", "text/html")],
        "grpc-invalid": [*GOOD[:2], ("grpc-status", "\x1bhunter2")],
        "headers-too-large": [*GOOD, *[("link", "x" * 1000)] * 300],
        "HTTPException": [(":status", "soon")],
    }
    following = iter(heads.values())
    server = GrpcProxy(lambda h2, stream, _: h2.send_headers(stream, next(following), end_stream=True))

    assert [each.error for each in call(tmp_path, server, len(heads))] == list(heads)


@pytest.mark.parametrize("size", [1000, pytest.param(2_000_000, marks=pytest.mark.soak)])
def test_an_upload_is_slow_in_http2_too(tmp_path: Path, size: int) -> None:
    server = GrpcProxy(lambda h2, stream, _: h2.send_headers(stream, GOOD, end_stream=True))
    (record,) = call(tmp_path, server, 1, body_bytes=size, body_seconds=0.3)

    assert record.request_class == "answered"
    assert len(server.pieces) >= 10
    assert b"".join(server.pieces) == b"\0" + size.to_bytes(4, "big") + b"x" * size
