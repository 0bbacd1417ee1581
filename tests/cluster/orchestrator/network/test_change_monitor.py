"""Netlink notifications about changed links, addresses and tunnels."""

import pytest

from orchestrator.network.rtnetlink import ChangeMonitor
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip, run
from tests.cluster.orchestrator.network.rig import missing_for_rig

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

NAMESPACE = "swarm-rig-news"


def test_each_change_is_reported_once_and_neighbour_entries_are_ignored() -> None:
    ip("netns", "add", NAMESPACE)
    monitor = ChangeMonitor()
    try:
        assert in_namespace(NAMESPACE, monitor.has_changed)  # the previous state is unknown
        assert not monitor.has_changed()
        for change in (
            "link add vx type vxlan id 7 dstport 4789",
            "link set vx up",
            "address add 10.9.9.9/24 dev vx",
            "address delete 10.9.9.9/24 dev vx",
        ):
            ip("-n", NAMESPACE, *change.split())
            assert monitor.has_changed(), change
            assert not monitor.has_changed()
        run("bridge", "-n", NAMESPACE, *["fdb", "append", "00:00:00:00:00:00", "dev", "vx", "dst", "10.9.9.1"])
        assert monitor.has_changed()
        ip("-n", NAMESPACE, *["neighbour", "add", "10.9.9.2", "lladdr", "02:00:00:00:00:01", "dev", "vx"])
        assert not monitor.has_changed()
    finally:
        monitor.close()
        ip("netns", "delete", NAMESPACE)
