"""The latency of successful requests during an update, on a quiet and on a busy machine.

`make bench-latency` runs this file several times, so that the engines take turns.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.bench.stage import wait_listening
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import NEXT_IMAGE

TIMEOUT_SECONDS = 600
pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(TIMEOUT_SECONDS), pytest.mark.loss_budget(lost="any")]

RATE = 50
SERVICE = {"BOOT_SECONDS": "2", "BLOCK_SECONDS": "0"}
BUSY_LOOPS = {"quiet": 0, "busy": 4}
ROUTES = ("host mode", "mesh")


@pytest.mark.parametrize("machine", BUSY_LOOPS)
@pytest.mark.parametrize("route", ROUTES, ids=lambda each: each.split()[0])
def test_latency_during_an_update(
    swarm: Cluster,
    deploy: Callable[..., Service],
    load: Load,
    record_cost: Callable[..., None],
    monkeypatch: pytest.MonkeyPatch,
    route: str,
    machine: str,
) -> None:
    monkeypatch.setattr(swarm.engine, "forces_host_mode", route == "host mode")
    web = deploy(replicas=3, env=SERVICE)
    wait_listening(swarm, web)

    with busy_loops(BUSY_LOOPS[machine]), load(web, rate=RATE) as run:
        web.update(image=NEXT_IMAGE)

    for percent in (50, 99):
        record_cost(
            f"{route}, {machine}: p{percent} during an update", "ms", [1000 * run.ledger.percentile(percent, "update")]
        )
    record_cost(f"{route}, {machine}: that update", "s", [run.update_seconds])
    record_cost(f"{route}, {machine}: its losses", "requests", [run.lost])


@contextlib.contextmanager
def busy_loops(count: int) -> Iterator[None]:
    command = ["bash", "-c", f"while ((SECONDS < {TIMEOUT_SECONDS})); do :; done"]
    with contextlib.ExitStack() as loops:
        for _ in range(count):
            loops.callback(loops.enter_context(subprocess.Popen(command)).terminate)
        yield
