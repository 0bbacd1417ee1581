"""`watch --websocket`: each disconnect is counted once, and WebSockets that stay open are not counted."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.visited_server import Reply, VisitedServer, visited_server

pytestmark = pytest.mark.integration


def watch(port: int, *options: str, path: str = "/cable?token=secret", scheme: str = "http") -> int:
    """Watch a command that creates the file `begun` and then runs for a second.

    On a busy machine, it runs until `respond` has served enough new pages to prove the deploy.
    """
    arguments = ["--after", "1s", "--rate", "20", "--websocket", path, *options]
    has_served = '[ ! -e served ] || [ "$(wc -c <served)" -ge 12 ]'
    script = f"touch begun; sleep 1; for _ in $(seq 200); do {has_served} && break; sleep 0.1; done"
    return main(["watch", f"{scheme}://127.0.0.1:{port}/", *arguments, "--", "sh", "-c", script])


def respond(path: str) -> Reply:
    if path.startswith("/cable"):
        return 101, "", ""
    is_new = Path("begun").exists()
    with Path("served").open("a") as served:
        served.write("." if is_new else "")
    return 200, "text/plain", "version 2" if is_new else "version 1"


def once_begun(do: Callable[[], None]) -> threading.Thread:
    def wait() -> None:
        pause = threading.Event()
        while not Path("begun").exists():
            pause.wait(0.01)
        pause.wait(0.2)
        do()

    thread = threading.Thread(target=wait, daemon=True)
    thread.start()
    return thread


def the_run() -> dict[str, Any]:
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert isinstance(run, dict)
    return run


HEADERS = [("origin", "https://shop.example"), ("Cookie", "me=1"), ("X-Shop", "7"), ("Sec-WebSocket-Version", "13")]


def cut_each_way(server: VisitedServer) -> None:
    server.cut("closed-1001", 4)
    server.cut("reset", 2)
    server.cut("dropped", 1)


def test_each_cut_is_counted_once(capfd: pytest.CaptureFixture[str]) -> None:
    with visited_server(respond) as server:
        cutting = once_begun(lambda: cut_each_way(server))
        options = [option for header in HEADERS for option in ("-H", ": ".join(header))]
        status = watch(server.port, "--loss-budget", "lost=0,websockets_cut=6,websocket_gap=10s", *options)
        cutting.join(10)

    for handshake in server.handshakes:
        headers = dict(handshake)
        assert len(headers) == len(handshake)
        assert headers.items() >= {("origin", "https://shop.example"), ("x-shop", "7"), ("sec-websocket-version", "13")}
        assert "me=1" in headers["cookie"]

    run = the_run()
    held = run["websockets"]
    assert held["kinds"] == {"closed-1001": 4, "dropped": 1, "reset": 2}
    assert (held["clients"], held["clients_cut"], held["away"]) == (10, 7, 0)
    # While a busy machine stalls, no request succeeds, and no WebSocket reconnects.
    assert 0 < held["longest_gap_seconds"] < 0.9 + run["longest_gap_seconds"]
    assert server.seen["/cable?token=secret"] == 17
    assert status == 1
    output, stderr = capfd.readouterr()
    assert "7 of 10 WebSockets were cut: 4 closed-1001, 1 dropped, 2 reset; longest disconnection: " in unwrapped(
        output
    )
    assert "limit websockets_cut: allowed 6, seen 7 " in unwrapped(output)
    assert "; 10 WebSockets to /cable; no other host is contacted\n" in stderr
    assert "secret" not in output + stderr
    assert "7 of 10 cut: 4 closed-1001, 1 dropped, 2 reset" in Path("swarm-report/report.html").read_text()


@pytest.mark.weekly
def test_websockets_that_stay_open_are_no_loss(certificate: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with visited_server(respond, certificate) as server:
        # Each request is a TLS handshake for this process. A busy machine has no time for 20 a second.
        options = ("--rate", "5", "--insecure", "--loss-budget", "lost=0,websockets_cut=0")
        status = watch(server.port, *options, scheme="https")

    assert status == 0
    assert {dict(each)["origin"] for each in server.handshakes} == {f"https://127.0.0.1:{server.port}"}
    assert the_run()["websockets"]["kinds"] == {}
    assert "\nall 10 WebSockets stayed open" in capfd.readouterr().out


class IdleCloser:
    """Closes each WebSocket that sends no text in time, as GraphQL servers do; `texts` has the received messages."""

    def __init__(self, server: VisitedServer) -> None:
        self._server = server
        self._since: dict[socket.socket, float] = {}
        self._is_over = threading.Event()
        self.texts: list[bytes] = []
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._is_over.set()
        self._thread.join(10)

    def _run(self) -> None:
        while not self._is_over.wait(0.02):
            for each in self._server.held[:]:
                since = self._since.setdefault(each, time.monotonic())
                # No data has arrived, or the client is gone.
                with contextlib.suppress(OSError):
                    self._read(each.recv(1000, socket.MSG_DONTWAIT))
                    self._server.held.remove(each)
                    continue
                if time.monotonic() - since > 0.5:
                    self._server.held.remove(each)
                    self._server.held.insert(0, each)
                    self._server.cut("closed-4408", 1)

    def _read(self, frame: bytes) -> None:
        """Unmask the text of a short client frame."""
        if frame[:1] == b"\x81":
            self.texts.append(bytes(byte ^ frame[2 + n % 4] for n, byte in enumerate(frame[6:])))


def test_periodic_disconnects_are_not_blamed_on_the_update(capfd: pytest.CaptureFixture[str]) -> None:
    with visited_server(respond) as server, contextlib.closing(IdleCloser(server)):
        status = watch(server.port, "--loss-budget", "lost=0,websockets_cut=0")

    assert "\nall 10 WebSockets stayed open" in capfd.readouterr().out
    _, closes, codes, *_ = the_run()["conclusion"]["facts"]
    assert closes.startswith("the server closes WebSockets after about 0.")
    assert "s (closed-4408), and did so before the deploy, too: these " in closes
    assert "it may expect a message, which --websocket-message and " in codes
    assert status == 0


def test_a_server_gets_the_message_that_it_waits_for(capfd: pytest.CaptureFixture[str]) -> None:
    with visited_server(respond) as server, contextlib.closing(IdleCloser(server)) as closer:
        options = ("--loss-budget", "lost=0,websockets_cut=0", "--websocket-message", "-- secret")
        status = watch(server.port, *options)

    assert closer.texts == [b"-- secret"] * 10
    output, stderr = capfd.readouterr()
    assert "\nall 10 WebSockets stayed open" in output
    assert not [each for each in the_run()["conclusion"]["facts"] if "close" in each]
    assert status == 0
    assert "secret" not in output + stderr
    assert not [path for path in Path("swarm-report").rglob("*") if path.is_file() and "secret" in path.read_text()]


ORIGIN = "use another --websocket, or send your pages' origin with --header, such as 'Origin: https://shop.example'"


@pytest.mark.parametrize(
    ("status_of_path", "advice"),
    [(200, "use another --websocket"), pytest.param(404, ORIGIN, marks=pytest.mark.weekly)],
)
def test_the_deploy_does_not_run_if_no_websocket_opens(
    capfd: pytest.CaptureFixture[str], status_of_path: int, advice: str
) -> None:
    with visited_server(lambda path: (status_of_path if path == "/chat" else 200, "text/plain", "ok")) as server:
        status = watch(server.port, path="/chat")

    assert status == 6
    assert not Path("begun").exists()
    expected = f"no WebSocket could be opened: /chat returns {status_of_path}; {advice}; `sh` was NOT run\n"
    assert capfd.readouterr().err.endswith(expected)
