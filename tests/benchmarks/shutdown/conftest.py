"""What the shutdown benchmarks share: one task of an image, overloaded cores, and a verdict as one word."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Cluster, Service, ShutdownAudit, ShutdownNotTested
from pytest_swarm.cluster.services.service_options import read_options
from pytest_swarm.cluster.services.service_spec import Deployment, service_spec
from tests.benchmarks.result_log import ResultLog

RUNS = int(os.environ.get("RUNS", "5"))
"""On idle cores, and again on overloaded ones."""
BUSY_PROCESSES = 3 * (os.cpu_count() or 1)


@pytest.fixture(params=["idle", "overloaded"])
def cores(request: pytest.FixtureRequest) -> Iterator[str]:
    with contextlib.ExitStack() as cleanup:
        for _ in range(BUSY_PROCESSES if request.param == "overloaded" else 0):
            source = "import signal\nsignal.alarm(900)\nwhile True: pass"
            process = cleanup.enter_context(subprocess.Popen([sys.executable, "-c", source]))
            cleanup.callback(process.kill)
        yield request.param


@pytest.fixture
def deploy_one(swarm: Cluster) -> Callable[..., Service]:
    """Deploy one task with keywords of `deploy`. It is replaced without the default delay of 5 s."""

    def deploy(image: str, name: str = "web", **keywords: object) -> Service:
        spec = service_spec(Deployment(image, name, replicas=1))
        spec = swarm._configuring(spec, read_options("deploy", keywords, ()))(spec)
        spec["TaskTemplate"]["RestartPolicy"] = {"Condition": "any", "Delay": 1}
        spec["EndpointSpec"] = {"Mode": "dnsrr"}  # the check needs no published port
        service = swarm.service(swarm.create_service(spec))
        service.wait_converged()
        return service

    return deploy


@pytest.fixture
def record(swarm: Cluster, result_log: ResultLog) -> Callable[..., None]:
    """Append a row for `page.py`."""
    return lambda **row: result_log.add("shutdown", {"engine": swarm.engine.name, **row})


def check(service: Service, **request: object) -> ShutdownAudit:
    """Run the check, and print its result."""
    try:
        audit = service.check_shutdown(**request)
    except ShutdownNotTested as error:
        audit = ShutdownAudit(service=service.name, not_tested=str(error))
    sys.stdout.write(f"\n{audit.explain()}\n")
    return audit


def verdict_of(audit: ShutdownAudit) -> str:
    """Return `pass`, `untested`, or the code of the fault, with a question mark if that is not certain."""
    if audit.not_tested:
        return "untested"
    if audit.fault is None:
        return "pass"
    return audit.fault.code if audit.fault.is_certain else f"{audit.fault.code}?"
