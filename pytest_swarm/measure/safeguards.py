"""Inspects the services that needed a safeguard of `swarmd` during a load."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Sequence

from pytest_swarm.analysis.causes.hidden_losses import HiddenLoss, hidden_loss, safeguards_used
from pytest_swarm.analysis.causes.long_requests import longest_beyond_grace
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.metrics import HIDDEN_KEY
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.loss_causes import LossInspection
from pytest_swarm.measure.observers.watched_services import WatchedService
from pytest_swarm.measure.service_load import ServiceLoad
from swarm_loadgen.user_file.reports import Read


def hidden_losses(
    load: ServiceLoad,
    services: Sequence[WatchedService],
    ledger: Ledger,
    reads: Sequence[Read],
    operations: Sequence[Operation],
) -> tuple[HiddenLoss, ...]:
    """Return what Docker's swarm mode would lose at each service on the requests' paths. The first is measured."""
    # The owners of an existing swarm have chosen its orchestrator.
    if load.swarm.engine.name != "orchestrator" or not has_local_network(load.swarm):
        return ()
    # Most loads need no safeguard, and an inspection runs commands in the tasks.
    inspection = functools.cache(lambda: LossInspection(load, services, ledger, reads))

    def loss_at(service: WatchedService) -> HiddenLoss | None:
        used = safeguards_used(service.new.tasks, service.service.transitions, service.stops, operations)
        if service.name in load.config.budget.downtimes:
            if used.drained_replicas or used.overruled:
                return None
        elif (service.spec.get("Labels") or {}).get("swarm.drain") != "off":
            longest = longest_beyond_grace(
                ledger, service.lifetimes, service.stops, lambda entry: inspection().serves(service, entry)
            )
            used = dataclasses.replace(used, long_request=longest)
        # No verdict shows the sample's fix, unless the budget asks for it.
        advises_sample = HIDDEN_KEY in load.config.budget.limits
        facts = inspection().facts_on_path(service, advises_sample=advises_sample) if used else None
        return hidden_loss(used, facts) if facts else None

    changed = [each for each in services if any(change.time > ledger.began for change in each.service.transitions)]
    return tuple(filter(None, map(loss_at, changed)))
