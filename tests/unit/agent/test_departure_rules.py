"""How long a machine waits before it shuts down."""

import pytest

from orchestrator.agent.agent_rules import PATIENCE_S, Departure
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Assignments

NOW, TIMEOUT = 1000.0, 75.0


def told(may_shut_down: bool | None) -> Assignments:
    return Assignments((), NetworkConfiguration(), 5.0, (), may_shut_down=may_shut_down)


@pytest.mark.parametrize(
    ("answer", "reason"), [(True, "were rescheduled where possible"), (None, "the managers run an older version")]
)
def test_an_answer_ends_it_at_once(answer: bool | None, reason: str) -> None:
    departure = Departure(NOW, TIMEOUT)
    assert departure.end(NOW + 1.0, None) == ""
    assert reason in departure.end(NOW + 1.0, told(answer))


def test_it_waits_for_its_tasks_until_the_timeout() -> None:
    departure = Departure(NOW, TIMEOUT)
    for after in range(int(TIMEOUT)):
        assert departure.end(NOW + after, told(False)) == ""
    assert "within 75 s (SWARM_SHUTDOWN_TIMEOUT)" in departure.end(NOW + TIMEOUT, told(False))


def test_without_a_manager_it_waits_for_an_election_and_no_longer() -> None:
    departure = Departure(NOW, TIMEOUT)
    assert departure.end(NOW + PATIENCE_S - 1.0, None) == ""
    assert departure.end(NOW + PATIENCE_S - 0.5, told(False)) == ""
    assert departure.end(NOW + 2 * PATIENCE_S - 1.0, None) == ""
    assert departure.end(NOW + 2 * PATIENCE_S, None) == "no manager can be reached"
