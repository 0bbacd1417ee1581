"""Which heartbeats count as changed: only those wake the controllers."""

import pytest

from orchestrator.manager.dispatch_rules import Observations
from orchestrator.model.session import Heartbeat

WEB = (("web", 1),)


@pytest.mark.parametrize(
    ("heartbeat", "period", "has_changed"),
    [
        (Heartbeat(3, WEB), 5.0, False),
        (Heartbeat(4, WEB), 5.0, True),
        (Heartbeat(3, ()), 5.0, True),
        # A controller's timer for the node is still based on the old period.
        (Heartbeat(3, WEB), 1.0, True),
    ],
    ids=["the same", "a revision", "connections", "a period"],
)
def test_heartbeat_change_detection(heartbeat: Heartbeat, period: float, has_changed: bool) -> None:
    observations = Observations()
    assert observations.record_heartbeat("n1", Heartbeat(3, WEB), 100.0, 5.0)
    assert observations.record_heartbeat("n1", heartbeat, 101.0, period) is has_changed
    assert observations.by_node["n1"].last_seen == 101.0
    assert observations.by_node["n1"].period == period
