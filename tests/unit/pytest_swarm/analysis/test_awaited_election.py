"""When a test waits for a new leader before it is judged."""

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.leader_spans import awaits_election


@pytest.mark.parametrize(
    ("budget", "is_settled", "waits"),
    [
        ("failover=5s", False, True),
        ("failover=any", False, True),
        ("failover=5s", True, False),
        ("lost=0", False, False),
    ],
)
def test_only_a_budget_for_the_failover_waits_for_one_that_may_be_in_progress(budget, is_settled, waits):
    assert awaits_election(Budget.parse(budget), is_settled=is_settled) is waits
