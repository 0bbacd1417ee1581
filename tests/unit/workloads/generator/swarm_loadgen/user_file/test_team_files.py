"""Locust files as teams write them, in a real Locust process. The server's address stands for a node."""

import contextlib
import dataclasses
import http.server
import json
import ssl
import threading
from collections import Counter
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load.generator_config import build_config, user_workload
from pytest_swarm.load.keyword_files import with_files_read
from swarm_loadgen.config import PublishedPorts
from tests.support.reserved_port import reserved_port
from tests.unit.pytest_swarm.conftest import certificate as certificate
from tests.unit.pytest_swarm.locust_runs import records_in, run_locust

pytestmark = pytest.mark.integration

HEAD = """\
import os, subprocess, sys, time, gevent, requests
from locust import *
def end(user):
    user.environment.runner.send_message("done")
    user.wait_time = lambda: 600
@events.init.add_listener
def quit_after_all_users(environment, runner, **_):
    done = []
    def count(**_):
        done.append(1)
        if len(done) == environment.parsed_options.num_users:
            gevent.spawn(runner.quit)
    runner.register_message("done", count)
"""
CLIENTS = pytest.mark.parametrize("base", ["HttpUser", "FastHttpUser"])


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.server.seen.append((self.path, self.headers))
        if self.path == "/hang":
            self.rfile.read(1)
            return
        self.send_response(409 if self.path.startswith("/book") else 200)
        self.send_header("Set-Cookie", "session=otter-swims; Domain=shop.example; Path=/")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")


@contextlib.contextmanager
def serving(certificate: Path | None):
    # The load generator opens the same port on 127.0.0.1.
    with reserved_port() as port, http.server.ThreadingHTTPServer(("127.0.0.2", port), Handler) as server:
        server.seen = []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
        try:
            yield server
        finally:
            server.shutdown()


def run(folder: Path, source: str, certificate: Path | None = None, confidential=(), **keywords):
    """Return the records, and the path and the headers of each request that the server received."""
    file = folder / "locustfile.py"
    file.write_text(HEAD + source)
    settings = parse_settings(with_files_read({"locustfile": file, "users": 1, "duration": 30, **keywords}))
    with serving(certificate) as server:
        ports = PublishedPorts([server.server_port], is_isolated=True)
        target = f"127.0.0.2:{server.server_port}"
        (folder / "targets").write_text(target)
        workload = user_workload(settings, str(file), target, ports=ports)
        config = build_config(settings, workload, "load1", "", str(folder), str(folder))
        config = dataclasses.replace(config, confidential=confidential)
        status, output = run_locust(config, {"PORT": str(server.server_port), **settings.env})
    assert status == 0, output
    return records_in(folder / "requests.jsonl"), server.seen


SHOPPER = """
class Browse(TaskSet):
    def on_start(self):
        self.client.get("/login")
    @task
    def browse(self):
        self.client.get("/cart/7", params=dict(page=2))
        end(self.user)
class Shopper({base}):
    host = "{host}"
    tasks = [Browse]
"""


@CLIENTS
def test_requests_keep_the_name_and_the_login_of_the_site(tmp_path: Path, base: str) -> None:
    source = SHOPPER.format(base=base, host="http://shop.example/v1")

    records, seen = run(tmp_path, source, headers={"X-Tenant": "7"})

    path, headers = seen[1]
    assert path == "/v1/cart/7?page=2"
    assert (headers["Host"], headers["Cookie"], headers["X-Tenant"]) == ("shop.example", "session=otter-swims", "7")
    assert [(record.in_start, record.credentials) for record in records] == [(True, "none"), (None, "cookies")]
    read = json.loads((tmp_path / "reads.json").read_text())[1]
    assert read["path"] == path
    assert {"shop.example", "session=otter-swims"} <= set(read["headers"].values())


def test_the_certificate_is_verified_for_the_name_in_the_url(tmp_path: Path, certificate: Path) -> None:
    source = SHOPPER.format(base="HttpUser", host="http://localhost:1")

    records, _ = run(tmp_path, source, certificate, url="https://shop.example/", cacert=certificate)

    assert [(record.path, record.status) for record in records] == [("/login", 200), ("/cart/7", 200)]


@pytest.mark.parametrize("has_tls", [True, False])
def test_an_https_host_keeps_tls_only_on_its_own_port(tmp_path: Path, certificate: Path, has_tls: bool) -> None:
    source = SHOPPER.format(base="HttpUser", host="https://shop.example")
    if has_tls:
        source += 'Shopper.host += ":" + os.environ["PORT"]'

    records, _ = run(tmp_path, source, certificate if has_tls else None, insecure=True)

    assert [record.status for record in records] == [200, 200]


def test_localhost_is_the_published_port_anywhere_in_the_file(tmp_path: Path) -> None:
    source = """
URL = "http://localhost:" + os.environ["PORT"]
requests.get(URL + "/import")
@events.test_start.add_listener
def seed(environment, **_):
    requests.get(environment.host + "/listener")
class Visitor(HttpUser):
    @task
    def visit(self):
        self.client.get(URL + "/task")
        self.client.get("http://cdn.example/logo")
        end(self)
"""
    records, seen = run(tmp_path, source)

    assert [path for path, _ in seen] == ["/import", "/listener", "/task"]
    assert {headers["Host"].partition(":")[0] for _, headers in seen} == {"localhost"}
    assert "cdn.example is outside the cluster's network" in records[-1].detail


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("locust.conf", "host = http://conf.example\nusers = 3\nmaster = true\nautoquit = 1\nlocustfile = other.py"),
        ("pyproject.toml", '[tool.locust]\nhost = "http://conf.example"\nusers = 3\nprocesses = 2\nheadful = true'),
    ],
)
def test_the_configuration_applies_except_for_what_the_plugin_controls(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)

    records, seen = run(tmp_path, SHOPPER.format(base="HttpUser", host="http://shop.example"), users=None)

    assert len(records) == 6
    assert Counter(headers["Host"] for _, headers in seen) == {"conf.example": 6}


@CLIENTS
def test_a_request_that_hangs_is_lost_even_after_the_stop(tmp_path: Path, base: str) -> None:
    source = f"""
class Visitor({base}):
    @task
    def visit(self):
        end(self)
        while True:
            self.client.get("/hang")
"""
    records, seen = run(tmp_path, source, read_timeout=0.3)

    assert [record.request_class for record in records] == ["timed-out"] * len(seen) != []
    assert json.loads((tmp_path / "end.json").read_text())["in_flight"] == 0


def test_a_shape_keeps_its_last_stage_and_no_report_has_a_secret_variable(tmp_path: Path) -> None:
    source = """
stages = [None, (1, 1)]
class Once(LoadTestShape):
    def tick(self):
        return stages.pop()
class Visitor(HttpUser):
    wait_time = constant(0.1)
    @task
    def visit(self):
        if not stages:
            end(self)
            raise ValueError("denied: " + os.environ["SHOP_PASSWORD"])
"""
    run(tmp_path, source, env={"SHOP_PASSWORD": "wombat"})

    assert json.loads((tmp_path / "task-errors.jsonl").read_text())["message"] == "denied: *"
    assert not [file for file in tmp_path.glob("*.*") if "wombat" in file.read_text()]


@pytest.mark.parametrize("workers", [1, 2])
def test_statuses_are_accepted_by_route_and_exceptions_name_their_request(tmp_path: Path, workers: int) -> None:
    source = """
class Visitor(HttpUser):
    @task
    def visit(self):
        self.client.get("/book/7", name="/book/[id]/now")
        self.client.get("/bookmarks")
        with self.client.get("/stock", catch_response=True) as response:
            response.failure("empty")
        response = self.client.get("/login", headers={"X-Key": "wom" + "bat"})
        end(self)
        response.json()["wom" + "bat"]
"""
    records, _ = run(tmp_path, source, users=2, workers=workers, expect={"GET /book/[id]/*": 409, "*": 200})

    assert {record.path for record in records if record.request_class != "answered"} == {"/bookmarks", "/stock"}
    errors = [json.loads(line) for line in (tmp_path / "task-errors.jsonl").read_text().splitlines()]
    assert sum(error["count"] for error in errors) == 2
    first = errors[0]
    assert (first["location"], first["kind"], first["message"]) == ("locustfile.py:24", "KeyError", "'*'")
    assert first["request_id"] in [record.request_id for record in records if record.path == "/login"]


INDISCREET = """
SENT, SETTING, TOKEN = "otter-sent", "otter-setting", "access_token=otter-token"
class Visitor(HttpUser):
    host = "http://staging:otter-host@shop.example"
    @task
    def visit(self):
        with self.client.get("/", headers={"X-Tenant": SENT}, catch_response=True) as response:
            response.failure(f"refused {SENT} {SETTING} {TOKEN}")
        end(self)
        raise ValueError(f"raised {SENT} {SETTING} {TOKEN}")
"""


@pytest.mark.parametrize("workers", [1, pytest.param(2, marks=pytest.mark.weekly)])
def test_the_reports_of_locust_are_masked_like_the_records(tmp_path: Path, workers: int) -> None:
    run(tmp_path, INDISCREET, confidential=["otter-setting"], workers=workers, users=workers)

    reports = {path.name: path.read_text() for path in tmp_path.glob("*.*") if path.suffix != ".py"}
    assert "refused * * access_token=*" in reports["locust.html"]
    assert "raised * * access_token=*" in reports["locust.html"]
    assert [name for name, text in reports.items() if "otter-" in text] == []


THRESHOLD = """
class Visitor(HttpUser):
    @task
    def book(self):
        self.client.get("/book", name="GET /book")
        end(self)
@events.quitting.add_listener
def threshold(environment, **_):
    environment.process_exit_code = int(environment.stats.total.fail_ratio > 0.01)
"""


def test_a_threshold_ignores_the_accepted_status_of_a_name_that_has_its_method(tmp_path: Path) -> None:
    (record,), _ = run(tmp_path, THRESHOLD, expect={"GET /book": 409})

    assert (record.method, record.path, record.request_class) == ("GET", "/book", "answered")


BOOKER = """
class Flow(SequentialTaskSet):
    @task
    def book(self):
        for path in ("/book", "/seats", "/book/again", "/book/last"):
            self.client.get(path)
    @task
    def later(self):
        self.client.get("/book/later")
        end(self.user)
class Booker(HttpUser):
    tasks = [Flow]
"""


def test_a_failure_names_the_first_one_in_the_same_run_of_its_task(tmp_path: Path) -> None:
    records, _ = run(tmp_path, BOOKER)

    first = records[0].request_id
    assert [record.follows for record in records] == [None, None, first, first, None]
