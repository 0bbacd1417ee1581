"""How long a moment without requests stays reported to the managers."""

from orchestrator.agent.client_rules import IDLE_REPORT_S, IdleLatch


def test_idle_moment_stays_reported_for_a_round_trip() -> None:
    moments = IdleLatch()
    assert moments.count_to_report("old", 2, 10.0) == 2
    assert moments.count_to_report("old", 0, 10.1) == 0
    assert moments.count_to_report("old", 3, 10.2) == 0
    assert moments.count_to_report("old", 3, 10.1 + IDLE_REPORT_S) == 3


def test_idle_moments_are_tracked_per_task() -> None:
    moments = IdleLatch()
    moments.count_to_report("old", 0, 10.0)
    assert moments.count_to_report("other", 1, 10.1) == 1
    moments.retain({"other"})
    assert moments.count_to_report("old", 1, 10.1) == 1
