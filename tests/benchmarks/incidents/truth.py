"""Confirms a case without the product: runs its tests against plain containers, and routes each request itself."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from tests.benchmarks.incidents.cases import END_TO_END, OLD_IMAGE, Case
from tests.benchmarks.releases.plain_stack import PlainStack, address_of, log_of, plain_stack
from tests.benchmarks.releases.programs import ProgramError, run

TEST_SECONDS = 120
JOB_SECONDS = 1
Router = Callable[[str], str]
"""Returns the address of the container that serves the next request, given its method."""


def faults(case: Case, compose: Path, new_image: str) -> list[str]:
    """Release `new_image`, and return the combinations in which a test fails or the worker logs an exception."""
    found = []
    with plain_stack(compose) as stack:
        stack.becomes_healthy("db", stack.start("db"))
        stack.complete("migrate", OLD_IMAGE)
        worker, suffix = stack.start("worker") if case.worker else "", ""

        def attempt(name: str, router: Router) -> None:
            started = time.time()
            if not _tests_pass(compose.parent, router):
                found.append(name + suffix)
            elif worker:
                time.sleep(JOB_SECONDS)
                if "Traceback" in log_of(worker, started):
                    found.append(f"{name}{suffix} (log only)")

        old, second = _start_web(stack, OLD_IMAGE), _start_web(stack, OLD_IMAGE)
        attempt("control", _in_turn(old, second))
        attempt("control", _in_turn(second, old))
        if found:
            raise ProgramError("the tests fail on the old version alone; fix the case")
        stack.complete("migrate", new_image)
        attempt("old", _in_turn(old))
        new = _start_web(stack, new_image)
        if worker:
            suffix = " with the old worker"
            attempt("new", _in_turn(new))
            run("docker", "stop", worker)
            worker, suffix = stack.start("worker", new_image), " with the new worker"
            attempt("old", _in_turn(old))
            suffix = ""
        attempt("new", _in_turn(new))
        attempt("new-writes", lambda method: old if method == "GET" else new)
        attempt("old-writes", lambda method: new if method == "GET" else old)
        attempt("old-then-new", _in_turn(old, new))
        attempt("new-then-old", _in_turn(new, old))
        if not stack.becomes_healthy("web", stack.start("web")):
            found.append("old-restarted")
    return found


def _start_web(stack: PlainStack, image: str) -> str:
    container = stack.start("web", image)
    if not stack.becomes_healthy("web", container):
        raise ProgramError(f"{image} did not start: {log_of(container)[-2000:]}")
    return address_of(container)


def _in_turn(*addresses: str) -> Router:
    turns = itertools.cycle(addresses)
    return lambda _: next(turns)


def _tests_pass(folder: Path, router: Router) -> bool:
    with _proxy(router) as url:
        variables = os.environ | {"BASE_URL": url, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        done = subprocess.run(END_TO_END, cwd=folder, env=variables, capture_output=True, timeout=TEST_SECONDS)
    return done.returncode == 0


@contextlib.contextmanager
def _proxy(router: Router) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with contextlib.closing(http.client.HTTPConnection(router(self.command), 8000, timeout=30)) as connection:
                connection.request(self.command, self.path, body, dict(self.headers))
                response = connection.getresponse()
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(response.read())

        do_POST = do_GET

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
