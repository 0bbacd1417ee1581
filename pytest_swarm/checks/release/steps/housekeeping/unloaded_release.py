"""Repeats the release in a twin, where no user of the load deletes a row."""

from __future__ import annotations

import time
from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.schema import VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.steps.housekeeping.deployed_twin import DeployedTwin
from pytest_swarm.checks.schema.housekeeping import is_kept
from swarm_loadgen.sweep.messages import Offer, Order

_START_SECONDS = 10.0
"""How long the new version runs, because a worker may delete rows only once it has booted."""


def kept_in_release(
    twin: DeployedTwin, losses: Sequence[VanishedRows], plan: list[Offer], limit_factor: float
) -> list[VanishedRows]:
    """Return the losses that do not recur."""
    # A migration may delete only the rows that a task has repeated.
    twin.crawl(Order(signs_in=True))
    before = twin.counts()
    twin.data.migrate()
    twin.restart(State.NEW)
    twin.crawl(Order(plan=plan))
    time.sleep(_START_SECONDS * limit_factor)
    after = twin.counts()
    return [each for each in losses if is_kept(each, before, after)]
