"""Any file that Locust accepts is accepted, and its exit status and errors are reported."""

from __future__ import annotations

import contextlib
import http.server
import json
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.ledger import ClientRecord, balance
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.load.locust_output import user_errors
from tests.unit.pytest_swarm.locust_runs import needs_final_statistics, records_in, run_user_file
from tests.unit.pytest_swarm.scripted_server import refusing_port

pytestmark = pytest.mark.integration

EVENTS = """
import os
from pathlib import Path

from locust import User, constant, events, tag, task
from locust.exception import StopUser


@events.init_command_line_parser.add_listener
def arguments(parser):
    parser.add_argument("--shop")


@events.quitting.add_listener
def judge(environment, **_):
    environment.process_exit_code = 3


class Caller(User):
    wait_time = constant(0)

    @tag("all")
    @task
    def call(self):
        fire = lambda name, **more: self.environment.events.request.fire(
            request_type="GRPC", name=name, response_length=0, **more
        )
        fire("no exception", response_time=5)
        fire("a text", response_time=5, exception="sold out")
        fire("an empty text", response_time=5, exception="")
        fire("no time", response_time=None)
        fire("7", response_time=5, start_time=0.5, response={"status_code": 200}, context=None)
        fire(self.environment.parsed_options.shop + os.environ["SHOP"] + Path(__file__).name, response_time=5)
        raise StopUser

    @tag("never")
    @task(1000)
    def stay_away(self):
        raise RuntimeError("this tag was left out")
"""
BROKEN = """
from locust import User, task


class Visitor(User):
    def on_start(self):
        open("load/paths.json")

    @task
    def visit(self):
        pass
"""


PRIVATE = """
from locust import HttpUser, constant, task


class Visitor(HttpUser):
    wait_time = constant(0.1)

    @task
    def visit(self):
        self.client.get("/pay?card=secret", auth=("me", "secret"), timeout=1)
        self.client.post("/pay?card=secret", data="secret", headers={"Cookie": "secret"}, timeout=1)
        orders = "/odata/Orders?$filter=Name eq 'x'&sig=secret or secret"
        self.client.get(orders, name=orders, timeout=1)
        raise ValueError("no http://me:secret@shop/pay?card=secret")
"""

FOLLOWING = """
from locust import FastHttpUser, HttpUser, constant, task

def visit(user):
    for _ in range(2):
        user.client.get("/", name=type(user).__name__)

class Plain(HttpUser):
    tasks, wait_time = [visit], constant(0.2)

class Fast(FastHttpUser):
    tasks, wait_time = [visit], constant(0.2)
"""

ECHOED = """
from locust import FastHttpUser, HttpUser, constant, task

def visit(user):
    with user.client.post("/", json={"pin": "otter-swims"}, headers={"X-Key": "wombat"}, catch_response=True) as reply:
        reply.failure("\\x1b[2Jbad key wombat for otter-swims")

class Plain(HttpUser):
    tasks, wait_time = [visit], constant(0.5)

class Fast(FastHttpUser):
    tasks, wait_time = [visit], constant(0.5)
"""


def run(
    directory: Path, name: str, source: str, *, targets: str = "", **keywords: object
) -> tuple[int, str, list[ClientRecord]]:
    """Run the file as a load container does, and return its exit status, its output and its records."""
    file = directory / name
    file.write_text(source)
    settings = parse_settings({"locustfile": file, "users": 1, "duration": 1, "read_timeout": 1, **keywords})
    with refusing_port() as port:
        status, output = run_user_file(settings, f"127.0.0.1:{port}", targets=targets)
    return status, output, records_in(directory / "requests.jsonl")


def test_each_event_that_locust_accepts_is_recorded(tmp_path: Path) -> None:
    keywords: dict[str, Any] = {"options": ["--shop", "7"], "env": {"SHOP": "8"}, "tags": "all"}
    status, output, records = run(tmp_path, "calls, all.py", EVENTS, **keywords)

    assert status == 3, output
    paths = [json.loads(line)["path"] for line in (tmp_path / "requests.jsonl").read_text().splitlines()]
    assert paths == ["no exception", "a text", "an empty text", "no time", "7", "78calls, all.py"]
    assert Counter(record.request_class for record in records) == {"answered": 5, "http-error": 1}
    # An event without a response time does not count as a latency of 0 s.
    ledger = balance(records, [], split_into_phases(0, 1, []), 6)
    assert ledger.percentile(1) == 0.005
    # An event that started before the load was timed by another clock.
    assert max(record.scheduled for record in records) - min(record.scheduled for record in records) < 5.0


@needs_final_statistics
def test_no_report_contains_the_secrets_of_urls(tmp_path: Path) -> None:
    _, output, records = run(tmp_path, "visitors.py", PRIVATE)

    assert {record.path for record in records} == {"/pay", "/odata/Orders"}
    assert user_errors(output, str(tmp_path)) == ["visitors.py:14: ValueError: no http://shop/pay"]
    reports = {path.name: path.read_text() for path in tmp_path.iterdir() if path.suffix not in (".py", "")}
    assert {"requests.jsonl", "locust.html", "locust_failures.csv", "locust_exceptions.csv"} <= set(reports)
    assert "/pay" in reports["locust_failures.csv"]
    assert [name for name, text in reports.items() if "secret" in text] == []


def test_a_file_that_fails_is_reported_with_its_line(tmp_path: Path) -> None:
    _, output, records = run(tmp_path, "visitors.py", BROKEN)

    assert records == []
    assert user_errors(output, str(tmp_path)) == [
        "visitors.py:7: FileNotFoundError: [Errno 2] No such file or directory: 'load/paths.json'"
    ]


class Task(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


@pytest.fixture
def moved_task() -> Iterator[str]:
    """The target of a load whose only task is on another node than that of `--host`."""
    with http.server.ThreadingHTTPServer(("127.0.0.2", 0), Task) as server:
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
        yield f"127.0.0.2:{server.server_port}"
        server.shutdown()


def test_connections_follow_a_task_that_has_moved(tmp_path: Path, moved_task: str) -> None:
    _, _, records = run(tmp_path, "visitors.py", FOLLOWING, users=2, targets=moved_task)

    assert {(each.path, each.request_class) for each in records} == {("Plain", "answered"), ("Fast", "answered")}
    # The node and the local port identify the connection, and with it the task.
    assert {each.target.rpartition(":")[0] for each in records} == {"http://127.0.0.2"}
    assert all(each.local_port and each.connected for each in records)
    # This server announces that it closes each connection.
    assert {each.nth_on_connection for each in records} == {1}


class SessionTask(http.server.BaseHTTPRequestHandler):
    """Keeps its connections, and fails a later request on one without the cookie of its first response."""

    protocol_version = "HTTP/1.1"
    has_responded = False

    def do_GET(self) -> None:
        self.send_response(403 if self.has_responded and self.headers["Cookie"] != "session=1" else 200)
        self.send_header("Set-Cookie", "session=1")
        self.send_header("Content-Length", "0")
        self.end_headers()
        self.has_responded = True


@pytest.mark.parametrize("workers", [{}, {"workers": 2}], ids=["one process", "workers"])
def test_the_users_connect_to_the_targets_in_turn(tmp_path: Path, workers: dict[str, int]) -> None:
    with contextlib.ExitStack() as running:
        targets = []
        for number in range(2, 6):
            server = running.enter_context(http.server.ThreadingHTTPServer((f"127.0.0.{number}", 0), SessionTask))
            threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
            running.callback(server.shutdown)
            targets.append(f"127.0.0.{number}:{server.server_port}")
        keywords = {"users": 4, "read_timeout": 10, **workers}
        _, output, records = run(tmp_path, "visitors.py", FOLLOWING, targets=",".join(targets), **keywords)

    assert {(each.path, each.request_class) for each in records} == {("Plain", "answered"), ("Fast", "answered")}, (
        output
    )
    assert {each.target.removeprefix("http://") for each in records} == set(targets)
    assert len({(each.target, each.local_port) for each in records}) == 4 < len(records)


def test_no_report_repeats_what_a_request_sent(tmp_path: Path, moved_task: str) -> None:
    _, _, records = run(tmp_path, "visitors.py", ECHOED, users=2, targets=moved_task)

    assert {each.detail for each in records} == {"CatchResponseError: bad key * for *"}
    reports = [path for path in tmp_path.iterdir() if path.suffix not in (".py", "")]
    assert [path.name for path in reports if "wombat" in path.read_text()] == []
