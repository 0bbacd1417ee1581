"""Checks without a real cluster, which is slow, that the nemesis's faults map to the cluster's methods."""

from unittest import mock

import pytest

from pytest_swarm.cluster.local import Cluster
from tests.consistency.cluster_target import ClusterTarget


@pytest.mark.parametrize(
    ("fault", "arguments", "method", "expected"),
    [
        ("kill", (["n1"],), "kill", mock.call("n1")),
        ("crash", (["n1"],), "kill_swarmd", mock.call("n1")),
        ("pause", (["n1"],), "pause", mock.call("n1")),
        ("cut", ([("n1", "n2")],), "partition", mock.call("n1", "n2", one_way=True)),
        ("skew", ("n1", 5.0), "skew_clock", mock.call("n1", 5.0)),
        ("heal_all", (), "heal", mock.call()),
    ],
)
def test_each_fault_calls_the_matching_cluster_method(
    fault: str, arguments: tuple[object, ...], method: str, expected: object
) -> None:
    cluster = mock.create_autospec(Cluster, instance=True, nodes=[], managers=0, engine=mock.Mock())
    target = ClusterTarget(cluster)

    getattr(target, fault)(*arguments)

    assert getattr(cluster, method).mock_calls == [expected]
