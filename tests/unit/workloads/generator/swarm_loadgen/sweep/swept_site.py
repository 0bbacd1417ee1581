"""A small site, and a real Locust process that sweeps it."""

from __future__ import annotations

import contextlib
import dataclasses
import http.server
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load.generator_config import STOP_FILE, build_config, user_workload
from pytest_swarm.load.sweep_channel import SweepChannel
from swarm_loadgen.config import PublishedPorts
from swarm_loadgen.sweep.messages import Order, Result
from tests.support.reserved_port import reserved_port
from tests.support.until import TIMEOUT_S
from tests.unit.pytest_swarm.locust_runs import start_locust

HEAD = """\
import itertools, time, gevent, requests
from time import sleep
from locust import *
from locust.exception import StopUser
from swarm_loadgen.sweep.context import current_sweep
ACCOUNTS = itertools.count()
class Loader(HttpUser):
    wait_time = constant(0.02)
    def on_start(self):
        self.client.post(f"/login/{next(ACCOUNTS)}", name="/login")
    @task
    def browse(self):
        self.client.get("/browse")
"""
PAGE = b'<html><script src="/app.js"></script></html>'


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def handle(self) -> None:
        try:
            super().handle()
        finally:
            self.server.open.pop(self, None)

    def do_GET(self) -> None:
        self.server.open[self] = self.path
        self.server.seen.append((self.path, self.headers["Cookie"]))
        body = PAGE if self.path.startswith("/page") else b"{}"
        self.send_response(404 if self.path in self.server.missing else 429 if self.path == "/limited" else 200)
        if self.path.startswith("/login/"):
            self.send_header("Set-Cookie", f"session=account-{self.path.removeprefix('/login/')}; Path=/")
        self.send_header("Content-Type", "text/html" if body is PAGE else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: object) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.2", port), Handler)
        self.address = f"127.0.0.2:{self.server_port}"
        self.seen: list[tuple[str, str | None]] = []
        self.open: dict[Handler, str] = {}
        """The latest path of each open connection."""
        self.missing = {"/early"}

    @property
    def paths(self) -> list[str]:
        return [path for path, _ in self.seen]


@contextlib.contextmanager
def serving() -> Iterator[Server]:
    # The load generator opens the same port on 127.0.0.1.
    with reserved_port() as port, Server(port) as server:
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
        try:
            yield server
        finally:
            server.shutdown()


@contextlib.contextmanager
def running(folder: Path, source: str, server: Server, *, only_sweeps: bool = False, head: str = HEAD, **keywords: Any):
    """Yield a function that carries out an order. Locust must end normally after the block."""
    file = folder / "locustfile.py"
    file.write_text(head + source)
    limit_factor = keywords.pop("limit_factor", 1)
    settings = parse_settings({"locustfile": file, "users": 1, "duration": 60, **keywords})
    ports = PublishedPorts([server.server_port], is_isolated=True)
    (folder / "targets").write_text(server.address)
    workload = user_workload(settings, str(file), server.address, ports=ports)
    workload = dataclasses.replace(workload, only_sweeps=only_sweeps)
    locust = start_locust(build_config(settings, workload, "load1", "", str(folder), str(folder)), folder)
    channel = SweepChannel(folder, folder, lambda: "" if locust.poll() is None else (folder / "output").read_text())
    channel.limit_factor = limit_factor

    def order(**fields: Any) -> Result:
        channel.send(Order(**fields))
        return channel.receive()

    try:
        yield order
        (folder / STOP_FILE).touch()
        channel.end()
        assert locust.wait(TIMEOUT_S) == 0, (folder / "output").read_text()
    finally:
        locust.kill()
        locust.wait()
