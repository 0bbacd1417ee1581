"""How long a machine waits before it shuts down."""

import pytest

from orchestrator.agent.agent_rules import MANAGER_TIMEOUT_S, ShutdownWait
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Assignments

NOW, TIMEOUT = 1000.0, 75.0


def assignments(may_shut_down: bool | None) -> Assignments:
    return Assignments((), NetworkConfiguration(), 5.0, (), may_shut_down=may_shut_down)


@pytest.mark.parametrize(
    ("may_shut_down", "reason"),
    [(True, "were rescheduled where possible"), (None, "the managers run an older version")],
)
def test_final_response_from_the_managers_ends_the_wait(may_shut_down: bool | None, reason: str) -> None:
    shutdown_wait = ShutdownWait(NOW, TIMEOUT)
    assert shutdown_wait.end_reason(NOW + 1.0, None) == ""
    assert reason in shutdown_wait.end_reason(NOW + 1.0, assignments(may_shut_down))


def test_shutdown_waits_for_tasks_until_the_timeout() -> None:
    shutdown_wait = ShutdownWait(NOW, TIMEOUT)
    for after in range(int(TIMEOUT)):
        assert shutdown_wait.end_reason(NOW + after, assignments(False)) == ""
    assert "within 75 s (SWARM_SHUTDOWN_TIMEOUT)" in shutdown_wait.end_reason(NOW + TIMEOUT, assignments(False))


def test_shutdown_without_a_manager_waits_only_for_an_election() -> None:
    shutdown_wait = ShutdownWait(NOW, TIMEOUT)
    assert shutdown_wait.end_reason(NOW + MANAGER_TIMEOUT_S - 1.0, None) == ""
    assert shutdown_wait.end_reason(NOW + MANAGER_TIMEOUT_S - 0.5, assignments(False)) == ""
    assert shutdown_wait.end_reason(NOW + 2 * MANAGER_TIMEOUT_S - 1.0, None) == ""
    assert shutdown_wait.end_reason(NOW + 2 * MANAGER_TIMEOUT_S, None) == "no manager can be reached"
