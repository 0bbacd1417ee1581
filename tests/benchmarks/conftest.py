"""Fixtures that all benchmarks share: the sample service and the result log."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from pytest_swarm.cluster.local import Cluster
from tests.benchmarks.result_log import ResultLog, result_log_of
from tests.cluster.conftest import deploy, swarm_images

__all__ = ["deploy", "swarm_images"]


@pytest.fixture(scope="session")
def result_log(request: pytest.FixtureRequest) -> ResultLog:
    """The log that benchmarks append their rows to."""
    return result_log_of(request.config)


@pytest.fixture
def record_cost(swarm: Cluster, result_log: ResultLog) -> Callable[..., None]:
    """Records one metric of this engine: its name, its unit, and each run's value."""

    def write(measure: str, unit: str, values: Sequence[float], remark: str = "") -> None:
        row = {"engine": swarm.engine.name, "measure": measure, "unit": unit, "values": list(values)}
        result_log.add("costs", {**row, "remark": remark})

    return write
