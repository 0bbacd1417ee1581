"""Clusters are slow: whether the nemesis still finds its hands on one is seen here."""

from unittest import mock

import pytest

from pytest_swarm.providers.local import Cluster
from tests.consistency.cluster_target import ClusterTarget


@pytest.mark.parametrize(
    ("deed", "arguments", "method", "expected"),
    [
        ("kill", (["n1"],), "kill", mock.call("n1")),
        ("crash", (["n1"],), "kill_swarmd", mock.call("n1")),
        ("pause", (["n1"],), "pause", mock.call("n1")),
        ("cut", ([("n1", "n2")],), "partition", mock.call("n1", "n2", one_way=True)),
        ("skew", ("n1", 5.0), "skew_clock", mock.call("n1", 5.0)),
        ("heal_all", (), "heal", mock.call()),
    ],
)
def test_each_deed_is_a_fault_of_the_cluster(
    deed: str, arguments: tuple[object, ...], method: str, expected: object
) -> None:
    cluster = mock.create_autospec(Cluster, instance=True, nodes=[], managers=0, engine=mock.Mock())
    target = ClusterTarget(cluster)

    getattr(target, deed)(*arguments)

    assert getattr(cluster, method).mock_calls == [expected]
