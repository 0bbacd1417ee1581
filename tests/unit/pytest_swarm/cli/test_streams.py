"""Endless streams: a few clients hold them, each disconnect is counted once, and no requests pile up."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time
from pathlib import Path

import pytest

import pytest_swarm.watch.url_target
from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.test_held import once_begun, the_run
from tests.unit.pytest_swarm.scripted_server import on_a_thread

pytestmark = pytest.mark.integration


class EventServer:
    """Sends an event every 50 ms on each connection until it is cut; `open` has the remaining connections."""

    def __init__(self, content_type: str, length: str = "Transfer-Encoding: chunked") -> None:
        self._head = f"HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\n{length}\r\n"
        self._is_chunked = "chunked" in length
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.port: int = self._listener.getsockname()[1]
        self.open: list[socket.socket] = []
        self.most_open = 0
        self.seen = 0

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for connection in self.open[:]:
            connection.close()

    def cut(self, how: str, count: int) -> None:
        """End the `count` oldest open connections."""
        for connection in self.open[:count]:
            self.open.remove(connection)
            with contextlib.suppress(OSError):
                if how == "ended":
                    connection.sendall(b"0\r\n\r\n")
                elif how == "reset":
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.close()

    def _serve(self, connection: socket.socket) -> None:
        request = b""
        while b"\r\n\r\n" not in request:
            received = connection.recv(65536)
            if not received:
                connection.close()
                return
            request += received
        self.seen += 1
        self.open.append(connection)
        self.most_open = max(self.most_open, len(self.open))
        with contextlib.suppress(OSError):
            version = 2 if Path("begun").exists() else 1
            connection.sendall(f"{self._head}X-Version: {version}\r\n\r\n".encode())
            while connection in self.open:
                connection.sendall(b"8\r\ndata: 1\n\r\n" if self._is_chunked else b"data: 1\n")
                time.sleep(0.05)
        if connection in self.open:
            self.open.remove(connection)
        connection.close()


def event_server(*arguments: str) -> contextlib.AbstractContextManager[EventServer]:
    return on_a_thread(EventServer(*arguments))


def watch(port: int, *options: str) -> int:
    url = f"http://127.0.0.1:{port}/events?token=secret"
    return main(["watch", url, "--after", "1s", *options, "--", "sh", "-c", "touch begun; sleep 1.5"])


def test_each_stream_that_is_cut_is_counted_once(capfd: pytest.CaptureFixture[str]) -> None:
    with event_server("text/event-stream; charset=utf-8") as server:

        def cut() -> None:
            server.cut("ended", 2)
            server.cut("reset", 1)
            server.cut("dropped", 1)

        cutting = once_begun(cut)
        status = watch(server.port, "--loss-budget", "lost=0,streams_cut=3,stream_gap=10s")
        cutting.join(10)

    run = the_run()
    assert run["lost"] == 0
    held = run["streams"]
    assert held["kinds"] == {"dropped": 1, "ended": 2, "reset": 1}
    assert (held["clients"], held["clients_cut"], held["away"]) == (10, 4, 0)
    assert status == 1
    assert server.most_open < 30
    output, stderr = capfd.readouterr()
    assert " 4 of 10 streams were cut: 1 dropped, 2 ended, 1 reset; longest disconnection: " in unwrapped(output)
    assert "limit streams_cut: allowed 3, seen 4 " in unwrapped(output)
    assert (
        "note: /events is an endless stream: 10 clients read it, and 2 requests per second check that it opens\n"
        in stderr
    )
    assert "secret" not in output + stderr
    assert "4 of 10 cut: 1 dropped, 2 ended, 1 reset" in Path("swarm-report/report.html").read_text()


@pytest.mark.weekly
def test_any_endless_response_is_a_stream(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    # As in reality: a single response before the command is no baseline.
    monkeypatch.setattr(pytest_swarm.watch.url_target, "_MEASURE_SECONDS", 2.0)
    with event_server("application/json", "Connection: close") as server:
        # Only two requests a second begin a stream, and one response of a new version is no proof.
        status = watch(server.port, "--timeout", "3s", "--after", "3s")

    assert (status, the_run()["lost"]) == (0, 0)
    assert "\nall 10 streams stayed open" in capfd.readouterr().out
    assert server.most_open < 30
