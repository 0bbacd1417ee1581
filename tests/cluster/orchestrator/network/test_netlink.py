"""Netlink dumps are complete while interfaces are added and deleted concurrently."""

import threading

import pytest

from orchestrator.network.rtnetlink import BRIDGE, indexes
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip
from tests.cluster.orchestrator.network.rig import missing_for_rig

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

NAMESPACE = "swarm-rig-lists"
PERMANENT_LINKS = 40
"""More interfaces than fit into one message of a dump."""
LISTINGS = 10


def test_dump_is_complete_during_interface_churn() -> None:
    ip("netns", "add", NAMESPACE)
    stop = threading.Event()
    try:
        in_namespace(NAMESPACE, _add_permanent_links)
        churn = threading.Thread(target=in_namespace, args=(NAMESPACE, lambda: _churn(stop)))
        churn.start()
        try:
            counts = in_namespace(NAMESPACE, lambda: {_count_permanent_links() for _ in range(LISTINGS)})
        finally:
            stop.set()
            churn.join()
        assert counts == {PERMANENT_LINKS}
    finally:
        ip("netns", "delete", NAMESPACE)


def _add_permanent_links() -> None:
    for number in range(PERMANENT_LINKS):
        ip("link", "add", f"stays{number}", "type", "bridge")


def _count_permanent_links() -> int:
    return len(indexes(BRIDGE, "stays"))


def _churn(stop: threading.Event) -> None:
    while not stop.wait(0.05):
        ip("link", "add", "passes", "type", "bridge")
        ip("link", "delete", "passes")
