"""After healing, nothing of a fault stays on a node: no rule, and no stalled connection."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.engines import DockerSwarm
from pytest_swarm.cluster.faults import faults as faults_module
from pytest_swarm.cluster.faults import verification
from pytest_swarm.cluster.faults.stalled_connections import stalled_connections
from pytest_swarm.cluster.faults.verification import FaultRemains
from tests.unit.pytest_swarm.cluster.faults.fake_cluster import FakeCluster

SOCKETS = """\
State      Recv-Q Send-Q Local Address:Port Peer Address:Port
ESTAB      0      5994   198.18.207.2:33712 198.18.207.4:2377 timer:(on,1min39sec,9)
ESTAB      0      46     198.18.207.2:33714 198.18.207.4:2377 timer:(on,204ms,0)
FIN-WAIT-1 0      296    198.18.207.2:44062 198.18.207.3:2377 timer:(on,22sec,7)
ESTAB      0      0      198.18.207.2:39542 198.18.207.3:2377 timer:(keepalive,4.944sec,8)
ESTAB      0      17     [::ffff:198.18.207.2]:2377 [::ffff:198.18.207.3]:48698 timer:(on,2.256sec,8)
"""


def test_only_open_connections_with_several_retransmissions_are_stalled() -> None:
    assert stalled_connections(SOCKETS) == [
        ("198.18.207.2:33712", "198.18.207.4:2377"),
        ("[::ffff:198.18.207.2]:2377", "[::ffff:198.18.207.3]:48698"),
    ]


@pytest.mark.parametrize(("stalled", "timeout"), [("", 90), ("n3", 210)])
def test_a_stalled_connection_gets_time_in_case_it_cannot_be_closed(monkeypatch, stalled, timeout) -> None:
    monkeypatch.setattr(faults_module, "close_stalled_connections", lambda node: node.name == stalled)
    cluster = FakeCluster()
    cluster.engine = DockerSwarm()
    cluster.wait_ready = Mock()

    cluster.isolate("n1").heal()

    cluster.wait_ready.assert_called_once_with(timeout)


@pytest.fixture
def leftovers(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[str]]:
    """What each node still has. Only n2's can be undone."""
    found: dict[str, list[str]] = {}
    monkeypatch.setattr(verification, "leftover_faults", lambda node, _: found.get(node.name, []))
    monkeypatch.setattr(verification, "revive", lambda *_: found.pop("n2", None))
    return found


def running_cluster() -> FakeCluster:
    cluster = FakeCluster()
    for node in cluster.nodes:
        node.container.status = "running"
        node.container.reload = Mock()
    return cluster


def test_a_leftover_is_undone_with_a_warning(leftovers, caplog: pytest.LogCaptureFixture) -> None:
    cluster = running_cluster()
    cluster.isolate("n1").heal()
    leftovers["n2"] = ["network rules"]

    cluster.faults.verify()

    assert not leftovers
    assert [(record.node, record.fault) for record in caplog.records] == [("n2", "network rules")]


def test_a_leftover_that_stays_fails_every_verification(leftovers) -> None:
    cluster = running_cluster()
    cluster.isolate("n1").heal()
    leftovers["n3"] = ["network rules", "a full disk"]

    for _ in range(2):
        with pytest.raises(FaultRemains, match="n3 still has network rules and a full disk after healing"):
            cluster.faults.verify()


def test_nodes_are_inspected_only_once_after_faults(leftovers) -> None:
    cluster = running_cluster()
    cluster.faults.verify()
    with cluster.isolate("n1"):
        cluster.faults.verify()
    cluster.faults.verify()
    cluster.faults.verify()

    assert [node.container.reload.call_count for node in cluster.nodes] == [1, 1, 1, 1]
