"""Clients of all managers observe a linearizable history while managers fail."""

import pytest

from pytest_swarm.cluster.local import Cluster
from tests.consistency.cluster_target import ClusterTarget
from tests.consistency.live_run import LiveRun
from tests.consistency.nemesis import DEFAULT_TIMING, FAST_TIMING, FaultTiming, Role

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.mark.parametrize(
    ("seed", "seconds", "pace"),
    [
        pytest.param(2, 12.0, FAST_TIMING, id="short"),
        pytest.param(1, 60.0, DEFAULT_TIMING, id="long"),
    ],
)
def test_histories_are_linearizable(swarm: Cluster, seed: int, seconds: float, pace: FaultTiming) -> None:
    if swarm.managers < len(Role):
        pytest.skip(f"the faults are for {len(Role)} managers")
    report = LiveRun(ClusterTarget(swarm), seed, seconds, pace=pace).run()
    assert report.is_valid, report.explain()
