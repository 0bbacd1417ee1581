"""`swarm-rollout watch` as users run it, against servers on the loopback whose faults are known. No Docker is there."""

from __future__ import annotations

import contextlib
import json
import re
import select
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

import pytest_swarm.load.generator
import pytest_swarm.watch.url_target
from pytest_swarm.analysis.kinds import describe_kind
from pytest_swarm.cli.main import main
from pytest_swarm.watch.url_target import KEEP_ALIVE_EVERY
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.scripted_server import refusing_port, scripted_server

PLANTED = ["reset", "short-body", "error", "close", "wrong-page"] * 4
CLASSES = {"reset": 4, "truncated": 4, "http-error": 8, "closed-early": 4}


def watch(port: int, *options: str, command: Sequence[str] = ("sleep", "1"), path: str = "/") -> int:
    return main(["watch", f"http://127.0.0.1:{port}{path}", "--after", "500ms", *options, "--", *command])


def the_run() -> dict[str, Any]:
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert isinstance(run, dict)
    return run


@pytest.mark.integration
def test_each_planted_fault_is_counted_once(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    has_begun = tmp_path / "begun"
    planted: Iterator[str] = iter(PLANTED)

    def script(identity: str) -> str:
        # test_watch_clients.py covers keep-alive connections.
        is_kept = int(identity.rpartition("-")[2]) % KEEP_ALIVE_EVERY == 0
        return next(planted, "ok") if has_begun.exists() and not is_kept else "ok"

    with scripted_server(script) as server:
        status = watch(
            server.port, "--rate", "50", "--contains", "ok", command=["sh", "-c", f"touch {has_begun}; sleep 1"]
        )

    run = the_run()
    assert {name: count for name, count in run["classes"].items() if count and name != "answered"} == CLASSES
    assert run["lost"] == len(PLANTED) == 20
    assert run["sent"] == len(server.seen) == sum(server.seen.values())
    assert status == 1
    output = capfd.readouterr().out
    assert f"\n20 of {run['sent']} lost. " in output
    assert [each["lost"] for each in run["problems"]] == [8, 12]
    kinds = ["closed-early-fresh", "http-error-500", "http-error-without-text", "reset-fresh", "truncated-body"]
    assert run["kinds"] == dict.fromkeys(kinds, 4)
    assert all(
        re.search(rf" GET /: {re.escape(describe_kind(kind))}(, \S+)?, 4 times ", unwrapped(output)) for kind in kinds
    )


@pytest.mark.integration
def test_a_service_that_loses_nothing(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with scripted_server(lambda _: "newer" if Path("new").exists() else "ok") as server:
        deploy = ["sh", "-c", 'touch new; sleep 0.5; echo "$@"', "--", "--", "-x", "deployed"]
        status = watch(server.port, "--save", "main", "--junitxml", "junit.xml", command=deploy)
        private = ("-H", "Authorization: Bearer secret", "-H", "Cookie: me=secret")
        compared = ("--compare", "main", "--compare-fail", "lost:0")
        again = watch(server.port, *compared, *private, path="/?token=secret", command=["rm", "new"])

    run = the_run()
    output, stderr = capfd.readouterr()
    assert (status, again, run["lost"], run["valid"]) == (0, 0, 0, True)
    assert output.startswith("-- -x deployed\n")
    assert "GET http://127.0.0.1:" in stderr
    assert "would have been detected with 95% probability " in unwrapped(output)
    assert "compared with baseline main:" in output
    assert "secret" not in output + stderr
    reports = [path for path in Path().rglob("*") if path.is_file()]
    assert {"requests.jsonl", "locust.html", "locust_stats.csv", "summary.json"} <= {path.name for path in reports}
    assert [path for path in reports if "secret" in path.read_text()] == []
    case = ElementTree.parse("junit.xml").find("testsuite/testcase")
    assert case is not None
    assert case.find("failure") is None
    assert case.find("properties/property[@name='swarm.load1.lost']") is not None


@pytest.mark.integration
def test_refused_requests_are_counted_exactly(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    """The service is down for 10 ms ten times: each request that it did not serve is lost, and nothing else.

    The command fails in the end. That is reported with its losses, and its status is kept.
    """
    has_begun = tmp_path / "begun"
    with contextlib.closing(Restarting(has_begun, times=10, away=0.01)) as server:
        status = watch(server.port, "--rate", "100", command=["sh", "-c", f"touch {has_begun}; sleep 2; exit 3"])

    run = the_run()
    assert status == 3
    expected = rf"`sh` in [0-9.]+ s .*1\. The deploy command failed with status 3 .* {run['lost']} of \d+ lost so far"
    assert re.search(expected, unwrapped(capfd.readouterr().out))
    lost = {entry["request_id"] for entry in run["losses"]}
    assert run["lost"] == run["sent"] - len(server.served) > 0
    assert not lost & server.served
    assert {name for name, count in run["classes"].items() if count} <= {"answered", "refused", "reset"}


class Restarting:
    """A server that closes its port periodically; `served` has the ids of the requests that it served."""

    def __init__(self, has_begun: Path, times: int, away: float) -> None:
        self._has_begun = has_begun
        self.served: set[str] = set()
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.port: int = self._listener.getsockname()[1]
        self._is_closed = False
        self._thread = threading.Thread(target=self._run, args=(times, away), daemon=True)
        self._thread.start()

    def _run(self, times: int, away: float) -> None:
        """Serve; once the update starts, close the port `times` times for `away` seconds, a sixth of a second apart."""
        leave = 0.0
        while not self._is_closed:
            if times and time.monotonic() >= leave and self._has_begun.exists():
                times, leave = times - 1, time.monotonic() + 1 / 6
                self._listener.close()
                time.sleep(away)
                self._listener = socket.create_server(("127.0.0.1", self.port), backlog=512)
            if select.select([self._listener], [], [], 0.005)[0]:
                self._respond(self._listener.accept()[0])

    def close(self) -> None:
        self._is_closed = True
        self._thread.join(10)
        self._listener.close()

    def _respond(self, connection: socket.socket) -> None:
        with connection:
            request = b""
            while b"\r\n\r\n" not in request:
                received = connection.recv(65536)
                if not received:
                    return
                request += received
            (identity,) = re.findall(rb"X-Request-Id: (\S+)", request)
            self.served.add(identity.decode())
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok")


@pytest.mark.integration
def test_the_deploy_does_not_run_if_the_url_does_not_respond(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pytest_swarm.load.generator, "warm_up_timeout", lambda records, has_locustfile: 0.1)
    with refusing_port() as port:
        status = watch(port, command=["touch", "updated"])

    assert status == 6
    assert not (tmp_path / "updated").exists()


@pytest.mark.parametrize(
    ("command", "status", "complaint"),
    [
        ("no-such-command", 127, "command not found"),
        ("./deploy.sh", 126, "permission denied; chmod +x ./deploy.sh"),
    ],
)
def test_a_command_that_cannot_run_sends_no_request(
    capfd: pytest.CaptureFixture[str], command: str, status: int, complaint: str
) -> None:
    Path("deploy.sh").touch()
    assert watch(1, command=[command]) == status
    assert capfd.readouterr().err == f"{command}: {complaint}\n"


@pytest.mark.parametrize(
    ("command", "complaint"),
    [
        ("./ship opensesame", "'./ship ...': command not found; remove the quotes, or put sh -c before them"),
        ("KEY=opensesame", "KEY=...: command not found; put env before the variable"),
    ],
)
def test_a_misquoted_command_is_not_repeated(capfd: pytest.CaptureFixture[str], command: str, complaint: str) -> None:
    assert watch(1, command=[command]) == 127
    assert capfd.readouterr().err == f"{complaint}\n"
