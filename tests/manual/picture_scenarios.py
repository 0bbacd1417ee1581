"""The faulty updates whose charts the manual shows. Each test is named after its picture: see `pictures.py`."""

import pytest

from pytest_swarm.cluster.images.python_base import ensure_python_image

pytestmark = pytest.mark.loss_budget(lost="any")

OLD = "docker-swarm-test:1"
NEW = "docker-swarm-test:2"
SAMPLE = "/docker-swarm-test"
SERVER = """
import os, signal, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FAULT, VERSION = os.environ["FAULT"], os.environ["VERSION"]
CACHE = Path("/cache/basket")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status, body = 200, "<html>shop</html>"
        if FAULT == "sessions" and self.headers.get("Cookie", VERSION)[-1] != VERSION:
            status = 403
        elif FAULT == "missing_file" and self.path == "/":
            body = f'<html><script src="/app-{VERSION}.js"></script></html>'
        elif FAULT == "missing_file" and self.path != f"/app-{VERSION}.js":
            status = 404
        elif FAULT == "cache":
            if CACHE.exists() and CACHE.read_text() not in ("", VERSION):
                status = 500
            CACHE.write_text(VERSION)
        self.send_response(status)
        self.send_header("Content-Type", "text/html" if self.path == "/" else "text/javascript")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Set-Cookie", f"session=signed-by-{VERSION}")
        self.send_header("X-Version", VERSION)
        self.end_headers()
        self.wfile.write(body.encode())


server = ThreadingHTTPServer(("", 8080), Handler)
server.daemon_threads = False
signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
server.serve_forever()
server.server_close()
"""


@pytest.fixture(scope="session")
def swarm_images(swarm_sample_images, swarm_host):
    return {**swarm_sample_images, "python:1": ensure_python_image(swarm_host, progress=print)}


def test_single(swarm, load):
    web = swarm.deploy(OLD, name="web", command=SAMPLE, replicas=1)
    with load(web, rate=20) as run:
        web.update(image=NEW)
    assert [cause.code for cause in run.causes] == ["only-replica-stopped"]


def test_not_ready(swarm, load):
    web = swarm.deploy(OLD, name="web", command=SAMPLE, replicas=2, env={"BLOCK_SECONDS": "0.3"}, order="start-first")
    with load(web, rate=10) as run:
        web.update(image=NEW, env={"BOOT_SECONDS": "2"}, labels={"swarm.readiness": "off"})
    assert run.ledger.counts["refused"]


def test_stopped(swarm, load):
    settings = {"env": {"BLOCK_SECONDS": "2"}, "labels": {"swarm.drain": "off"}, "order": "start-first"}
    web = swarm.deploy(OLD, name="web", command=SAMPLE, replicas=2, **settings)
    with load(web, rate=8) as run:
        web.update(image=NEW)
    assert [cause.code for cause in run.causes] == ["stopped-in-flight"]


@pytest.mark.parametrize(
    ("fault", "options"), [("sessions", {"cookies": True}), ("missing_file", {"assets": True}), ("cache", {})]
)
def test_version_skew(swarm, load, fault, options):
    web = swarm.deploy(
        "python:1",
        name="web",
        command=["python3", "-c", SERVER],
        replicas=1 if fault == "sessions" else 2,
        env={"FAULT": fault, "VERSION": "1"},
        volumes=["cache:/cache"],
        order="start-first",
    )
    with load(web, rate=20, **options) as run:
        web.update(env={"VERSION": "2"})
    assert run.ledger.counts["http-error"]
