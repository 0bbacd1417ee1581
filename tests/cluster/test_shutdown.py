"""The shutdown check on a real cluster. The sample service exits at once on SIGTERM, unless GRACEFUL=1."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import Cluster, Healthcheck, Load, LoadRun, Service, ShutdownAudit, ShutdownNotTested
from pytest_swarm.checks.shutdown.after_loads import ShutdownAfterLoads, StopTarget
from tests.cluster.conftest import COMMAND, NEXT_IMAGE, QUICK

pytestmark = pytest.mark.cluster

GRACEFUL = {**QUICK, "GRACEFUL": "1"}
PYTHON = ["/usr/bin/python3", "-ISBc"]
FORWARDER = """
import socket, sys, threading
def pipe(source, target):
    while data := source.recv(65536):
        target.sendall(data)
    target.shutdown(socket.SHUT_WR)
listener = socket.create_server(("", 8080))
while True:
    client = listener.accept()[0]
    upstream = socket.create_connection((b"web", 8080))
    for ends in ((client, upstream), (upstream, client)):
        threading.Thread(target=pipe, args=ends, daemon=True).start()
"""
LAUNCHER = "import os; os.wait() if os.fork() else os.execv('/docker-swarm-test', ['/docker-swarm-test'])"
EXITS_ON_SECOND_SIGNAL = """
import os, signal, socket, threading, time
def serve(client):
    time.sleep(8 if b"/slow" in client.recv(4096) else 0)
    client.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\nConnection: close\\r\\n\\r\\n")
    client.close()
def stop(*_):
    signal.signal(signal.SIGTERM, lambda *_: os._exit(143))
    listener.close()
listener = socket.create_server(("", 8080))
signal.signal(signal.SIGTERM, stop)
try:
    while True:
        threading.Thread(target=serve, args=(listener.accept()[0],)).start()
except OSError:
    while threading.active_count() > 1:
        time.sleep(0.05)
"""


def running_tasks(service: Service) -> set[str]:
    return {task["ID"] for task in service.tasks() if task["Status"]["State"] == "running"}


def audit_after(run: LoadRun, check: ShutdownAfterLoads, target: StopTarget = StopTarget.TASK) -> ShutdownAudit:
    return check.audit_of(run.result, run.service, run.entrance, target=target)


@pytest.mark.gate
def test_a_service_that_exits_at_once_is_found_and_keeps_its_replicas(deploy: Callable[..., Service]) -> None:
    """The route is instant and the user is not root, so the probe must hold a response of another user's process."""
    web = deploy(replicas=2, env={"BLOCK_SECONDS": "0"}, user="65534")

    result = web.check_shutdown()

    assert result.fault.code == "exits-at-once", result.explain()
    assert ("held response", "abandoned") in {(held.client, held.outcome) for held in result.stops[0].requests}
    assert [(stop.signal, stop.exit_code, stop.abandoned > 0) for stop in result.stops] == [("SIGTERM", 143, True)] * 2
    assert len(running_tasks(web)) == 2


@pytest.mark.shutdown_check
@pytest.mark.loss_budget(lost=0, abandoned=0)
def test_a_graceful_service_meets_the_budget(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, env=GRACEFUL, healthcheck=Healthcheck(["CMD", *COMMAND, "--check"], start_period=30))

    with load(web, rate=20):
        web.update(image=NEXT_IMAGE)


def test_a_grace_period_below_the_longest_request_is_found_and_its_fix_passes(deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=1, env={"BLOCK_SECONDS": "0", "GRACEFUL": "1"}, stop_grace_period=2)

    fault = web.check_shutdown(longest_request="3s").fault

    assert (fault.code, fault.config) == ("grace-too-short", "# in swarm.deploy()\nstop_grace_period=5")
    web.update(stop_grace_period=5)
    assert web.check_shutdown(longest_request="3s").stops[0].waited_seconds >= 3


@pytest.mark.parametrize("instruction", ["CMD", "ENTRYPOINT"])
@pytest.mark.loss_budget(abandoned="any")
def test_a_fix_passes_when_it_is_pasted_into_the_dockerfile(
    swarm: Cluster, swarm_sample_images, tmp_path: Path, instruction: str
) -> None:
    def check(name: str, dockerfile: str) -> ShutdownAudit:
        (tmp_path / "Dockerfile").write_text(dockerfile)
        web = swarm.deploy(tmp_path, name=name, replicas=1, publish={}, env=GRACEFUL, stop_grace_period=2)
        return web.check_shutdown()

    shutil.copy(swarm_sample_images[NEXT_IMAGE], tmp_path / "files.tar.gz")
    dockerfile = f"FROM scratch\nADD files.tar.gz /\n{instruction} {json.dumps([*PYTHON, LAUNCHER])}\n"

    fault = check("faulty", dockerfile).fault

    assert fault.config.startswith(f"# in the Dockerfile\n{instruction} ")
    assert check("fixed", dockerfile + fault.config).abandoned == 0


@pytest.mark.usefixtures("docker_may_lose")
def test_the_new_version_is_tested_although_it_was_rolled_back(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=2, env=GRACEFUL)
    with load(web, rate=5) as run:
        web.update(image=NEXT_IMAGE, env={**QUICK, "GRACEFUL": "0"})
        web.rollback()
    tasks = running_tasks(web)

    assert "no task runs this version" in audit_after(run, ShutdownAfterLoads(swarm)).not_tested
    audit = audit_after(run, ShutdownAfterLoads(swarm), StopTarget.TASK_OR_COPY)

    assert (audit.image, audit.fault.code) == (NEXT_IMAGE, "exits-at-once")
    assert running_tasks(web) == tasks
    assert [service["Spec"]["Name"] for service in swarm.api.services()] == ["web"]


@pytest.mark.usefixtures("docker_may_lose")
def test_a_service_without_a_published_port_is_tested_behind_its_proxy(swarm: Cluster, load: Load) -> None:
    network = swarm.api.create_network("behind", driver="overlay")["Id"]
    try:
        private = {"networks": [network], "endpoint_mode": "dnsrr", "publish": {}}
        web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=2, env=QUICK, **private)
        proxy = swarm.deploy(NEXT_IMAGE, command=[*PYTHON, FORWARDER], replicas=1, networks=[network])
        with load(web, through=proxy, rate=5, path="/cart") as run:
            web.scale(3)

        audit = audit_after(run, ShutdownAfterLoads(swarm))

        assert (audit.service, audit.request, audit.fault.code) == ("web", "GET /cart", "exits-at-once")
    finally:
        swarm.reset()
        swarm.api.remove_network(network)


def test_a_load_without_a_change_stops_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=1, env=QUICK)
    with load(web, requests=20, expect_change=False) as run:
        pass

    assert audit_after(run, ShutdownAfterLoads(swarm)) is None


def test_a_healthcheck_that_fails_during_the_stop_is_no_finding(swarm: Cluster) -> None:
    """The orchestrator did not begin this stop, so it signals the unhealthy task again. A real stop has one signal."""
    healthcheck = Healthcheck(["CMD", *COMMAND, "--check"], interval=0.5, retries=2, start_period=30)
    web = swarm.deploy(NEXT_IMAGE, command=[*PYTHON, EXITS_ON_SECOND_SIGNAL], replicas=1, healthcheck=healthcheck)

    result = web.check_shutdown(path="/slow")

    assert [(stop.abandoned, stop.exit_code) for stop in result.stops] == [(0, 0)]


def test_a_task_that_does_not_speak_http_is_not_stopped(swarm: Cluster) -> None:
    source = "import socket\nlistener = socket.create_server(('', 8080))\nwhile True: listener.accept()[0].close()"
    web = swarm.deploy(NEXT_IMAGE, command=[*PYTHON, source], replicas=1, stop_grace_period=0.1)
    tasks = running_tasks(web)

    with pytest.raises(ShutdownNotTested, match="no complete HTTP response on port 8080"):
        web.check_shutdown()

    assert running_tasks(web) == tasks
