"""The article's experiment with both engines: `test_rolling_update` asserts on it, and this counts its losses.

pytest --swarm-nodes=4 --swarm-engine=swarmd,docker --swarm-repeat=10 -m benchmark tests/benchmarks/mesh
"""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from pytest_swarm import InvalidRun, Load
from pytest_swarm.bench.scenarios import SCENARIOS
from pytest_swarm.bench.stage import prepare_stage
from pytest_swarm.cluster.local import Cluster
from tests.benchmarks.mesh.guest import LOAD
from tests.benchmarks.result_log import ResultLog
from tests.benchmarks.test_matrix import figures

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(1800), pytest.mark.loss_budget(lost="any")]

ARTICLE_SECONDS = 50.0
"""The time that ten users take for 500 requests."""


def test_the_article(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    stage = prepare_stage(swarm, SCENARIOS["article"])
    # In the guest, an update may outlast 500 requests, which would then miss its end.
    # The scenario's own load options would also shorten the article's connect timeout.
    run = load(stage.service, users=10, requests=None, targets="one-node")
    note = ""
    try:
        with run:
            end = time.monotonic() + ARTICLE_SECONDS
            stage.apply()
            time.sleep(max(0.0, end - time.monotonic()))
    except InvalidRun as error:
        note = str(error).splitlines()[0]
    row = {
        "engine": swarm.engine.name,
        "mesh": True,
        "ended": time.time(),
        "load": host_load(),
        "causes": {finding.cause.value: finding.count for finding in run.causes},
        "note": note,
    }
    result_log.add("article", row | figures(run))

    if swarm.engine.name == "orchestrator":
        assert run.lost == 0, run.explain()


def host_load() -> float:
    """The machine's load average; in a guest, the host's."""
    file = os.environ.get(LOAD)
    return float(Path(file).read_text()) if file else os.getloadavg()[0]
