"""The shutdown check on real servers, each faulty and corrected. `-s` shows each result.

docs/benchmarks/shutdown.md has the figures.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from pytest_swarm import Cluster, Service
from pytest_swarm.cluster.service_spec import Deployment, service_spec
from tests.benchmarks.shutdown import images
from tests.benchmarks.shutdown.cases import CASES

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark]

RUNS = int(os.environ.get("RUNS", "10"))
ROUTE = os.environ.get("ROUTE")
BUSY_PROCESSES = 3 * (os.cpu_count() or 1)
each_case = pytest.mark.parametrize("case", list(CASES.values()), ids=list(CASES))


@pytest.fixture(scope="session")
def swarm_images() -> dict[str, str]:
    images.build()
    names = [case.image(variant) for case in CASES.values() for variant in ("faulty", "corrected")]
    return {name: name for name in names}


def deploy(swarm: Cluster, image: str) -> Service:
    """Deploy one task, which is replaced without the default delay of 5 s."""
    spec = service_spec(Deployment(image, "web", replicas=1))
    spec["TaskTemplate"]["RestartPolicy"] = {"Condition": "any", "Delay": 1}
    service = swarm.service(swarm.create_service(spec))
    service.wait_converged()
    return service


@contextlib.contextmanager
def busy_cpus(processes: int) -> Iterator[None]:
    with contextlib.ExitStack() as cleanup:
        for _ in range(processes):
            source = "import signal\nsignal.alarm(900)\nwhile True: pass"
            process = cleanup.enter_context(subprocess.Popen([sys.executable, "-c", source]))
            cleanup.callback(process.kill)
        yield


@each_case
def test_the_faulty_image_fails(swarm: Cluster, case) -> None:
    """Prints the fastest route that shows the fault."""
    web = deploy(swarm, case.image("faulty"))

    for route in dict.fromkeys(["/instant", case.route, "/slow"]):
        result = web.check_shutdown(path=route, port=8080)
        if result.abandoned:
            sys.stdout.write(f"\n{case.name}: found on {route}\n{result.explain()}\n")
            return
    pytest.fail("no route shows the fault")


@each_case
@pytest.mark.parametrize("processes", [0, BUSY_PROCESSES], ids=["idle", "overloaded"])
def test_the_corrected_image_passes(swarm: Cluster, case, processes: int) -> None:
    web = deploy(swarm, case.image("corrected"))

    with busy_cpus(processes):
        results = [web.check_shutdown(path=ROUTE or case.route, port=8080) for _ in range(RUNS)]

    counts = [[stop.abandoned for stop in result.stops] for result in results]
    sys.stdout.write(f"\n{case.name}: abandoned in each stop: {counts}\n")
    assert [result.explain() for result in results if result.abandoned] == []
