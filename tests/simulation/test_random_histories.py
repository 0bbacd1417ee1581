"""Random histories of a whole cluster, with the invariants of ARCHITECTURE.md checked after every step."""

import os
from collections import Counter

import pytest

from tests.simulation.histories import failure_of_seed, run_history
from tests.simulation.seeds import each, seeds

HISTORIES = seeds(4)
REQUIRED_EVENTS = (
    *("replicated service", "global service", "replicated-job service", "global-job service"),
    *("update completed", "update paused", "update rollback_completed", "manual rollback", "automatic rollback"),
    *("node drain", "node pause", "node shutdown", "insufficient resources", "scheduling constraints"),
    *("RemoveService", "MarkTaskLost", "early start"),
)
"""The events that the invariants are about. Each must occur at least once per twenty histories."""


@pytest.mark.integration
def test_random_histories() -> None:
    results = each(run_history, HISTORIES)
    found = [failure for failure, _ in results if failure]
    assert not found, f"{len(found)} of {len(HISTORIES)} histories failed, the first:\n" + "\n".join(found[:5])
    if len(HISTORIES) < 200:  # too few to cover rare events
        return
    seen = sum((counts for _, counts in results), Counter())
    assert {kind: seen[kind] for kind in REQUIRED_EVENTS if seen[kind] < len(HISTORIES) // 20} == {}


@pytest.mark.skipif("SIMULATION_SEED" not in os.environ, reason="repeats the history of SIMULATION_SEED")
def test_one_history() -> None:
    assert failure_of_seed(int(os.environ["SIMULATION_SEED"])) == ""
