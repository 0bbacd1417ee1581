"""A Locust user whose keep-alive connection closes: what its record shows, and the retry that the verdict prints."""

import http.server
import textwrap
import threading

import pytest

from pytest_swarm.analysis.causes.keep_alive_race import retry_advice
from tests.unit.workloads.generator.swarm_loadgen.test_own_locust_files import run

pytestmark = pytest.mark.integration

USERS = """
import time
from unittest import mock

from locust import HttpUser, task
from locust.exception import StopUser


class Plain(HttpUser):
    def on_start(self):
        self.prefix = type(self).__name__

    @task
    def visit(self):
        self.client.get("/then-close", name="first")
        time.sleep(0.2)
        # In the real race, the close arrives just after the client has checked the connection.
        self.client.post("/", "a=1", name=self.prefix + " race")
        self.client.get("/", name="first")
        self.client.get("/drop", name=self.prefix + " cut")
        raise StopUser


class Retrying(Plain):
    def on_start(self):
{retry}
        super().on_start()


mock.patch("urllib3.connectionpool.is_connection_dropped", return_value=False).start()
"""


class Server(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.close_connection = self.path != "/"
        if self.path != "/drop":
            self.send_response(204)
            self.end_headers()

    do_POST = do_GET

    def log_message(self, *_):
        pass


def test_only_a_request_that_the_server_never_took_is_unacknowledged_and_a_retry_saves_it(tmp_path):
    _, (fix,) = retry_advice(is_of_locust_file=True)
    with http.server.ThreadingHTTPServer(("127.0.0.2", 0), Server) as server:
        target = f"127.0.0.2:{server.server_port}"
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
        text = USERS.format(retry=textwrap.indent(fix.instruction, " " * 8))
        try:
            _, _, records = run(tmp_path, "users.py", text, users=2, targets=target)
        finally:
            server.shutdown()

    seen = {each.path: (each.status, each.is_unacknowledged) for each in records if each.path != "first"}
    assert seen == {
        "Plain race": (None, True),
        "Plain cut": (None, None),
        "Retrying race": (204, None),
        "Retrying cut": (None, None),
    }
