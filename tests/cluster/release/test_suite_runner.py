"""The team's tests reach the stack of `skew` as they reach their own."""

from __future__ import annotations

import socket
import sys

import pytest

from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.checks.release.stages.runner.suite import Suite
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.release.test_compose_backend import Deploy, deploy, service, web

__all__ = ["deploy"]
pytestmark = pytest.mark.cluster

ECHO = "exec nc -ll -p 7 -e /bin/sh -c 'dd bs=99; echo closed >&2'"


def run(backend: ComposeBackend, suite: Suite) -> tuple[int | None, list[str], int]:
    """Return the exit status, the tests, and the number of requests that the router has seen."""
    seen, upstream = [], backend.live("old").upstream
    with serving(lambda _: upstream, backend.origin, observe=lambda *each: seen.append(each)) as base_url:
        result = backend.run_tests(suite, base_url)
    return result.status, [each.name for each in result.cases], len(seen)


def test_a_runner_has_its_own_version_and_reaches_the_router(deploy: Deploy) -> None:
    def services(version: str) -> dict:
        more = {"depends_on": ["mail"], "ipc": "host", "user": "1234", "read_only": True, "entrypoint": ["false"]}
        return {
            "web": web(version, "busybox httpd -p 81 -h /"),
            "mail": web("mail", profiles=["test"]),
            "checks": service("exit 1", version, profiles=["test"], **more),
        }

    backend = deploy(services, run_in="checks")
    pages = "$(busybox wget -qO- $BASE_URL http://web http://localhost http://web:81 http://mail)"
    command = f"""mkdir $JUNIT_XML; echo "<testcase name='$V: {pages}'/>" >$JUNIT_XML/a.xml"""
    hangs = """trap 'echo "<testcase name=\\"a\\"/>" >$JUNIT_XML' INT; sleep 999"""

    assert run(backend, Suite(command)) == (0, ["1: 1 1 1 1 mail"], 3)
    assert run(backend, Suite(command, is_new=True)) == (0, ["2: 1 1 1 1 mail"], 3)
    assert run(backend, Suite(hangs, timeout=2)) == (None, ["a", "the test command"], 0)
    assert (backend.layout.workers, backend.layout.has_migration) == ((), False)


def test_published_ports_are_served_while_the_tests_run(deploy: Deploy) -> None:
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        site, db = one.getsockname()[1], other.getsockname()[1]
    backend = deploy(
        lambda version: {"web": web(version, ports=[f"{site}:80"]), "db": service(ECHO, ports=[f"{db}:7"])}
    )
    command = f"""{sys.executable} -c 'import socket, urllib.request
urllib.request.urlopen("http://127.0.0.1:{site}")
db = socket.create_connection(("localhost", {db}), 60)
for _ in range(50): db.send(b"a"); assert db.recv(1) == b"a"'"""

    assert run(backend, Suite(command)) == (0, ["the test command"], 1)
    socket.create_server(("127.0.0.1", site)).close()

    def has_closed() -> Done[None] | NotYet:
        return Done(None) if "closed" in [each.text for each in backend.logs(0)] else NotYet("it is open")

    wait_until(has_closed, what="the end of the connection", timeout=30)
