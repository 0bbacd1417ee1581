"""What the shutdown check adds to a test of a correct service, with and without it in turns."""

from __future__ import annotations

import statistics
import sys
import time

import pytest

from pytest_swarm import Cluster, Load
from pytest_swarm.checks.shutdown.after_loads import ShutdownAfterLoads
from tests.cluster.conftest import NEXT_IMAGE

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark, pytest.mark.loss_budget(lost="any")]

TURNS = 5
MAX_SECONDS = 3.0


@pytest.mark.parametrize("latency", ["0", "0.15", "1"])
def test_a_correct_service_costs_little(swarm: Cluster, deploy, load: Load, latency: str) -> None:
    """Only what follows the load is timed, including the removal of the service: the rest is the same code."""
    seconds = {False: [], True: []}
    for is_on in [False, True] * TURNS:
        web = deploy(replicas=2, env={"BLOCK_SECONDS": latency, "GRACEFUL": "1"})
        with load(web, rate=20) as run:
            web.update(image=NEXT_IMAGE)
        began = time.monotonic()
        audit = ShutdownAfterLoads(swarm, is_turned_off=not is_on).audit_of(run.result, web, web)
        swarm.reset()
        seconds[is_on].append(time.monotonic() - began)
        assert audit is None or audit.metrics() == {"abandoned": 0}
        assert (audit is not None) == is_on

    without, with_check = (statistics.median(seconds[is_on]) for is_on in (False, True))
    sys.stdout.write(
        f"\n{swarm.engine.name}, {latency} s: {without:.2f} s without the check, {with_check:.2f} s with it\n"
    )
    assert with_check - without <= MAX_SECONDS
