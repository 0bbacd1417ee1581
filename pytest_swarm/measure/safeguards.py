"""Inspects the services that needed a safeguard of `swarmd` during a load."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.causes.hidden_losses import HiddenLoss, Safeguards, hidden_loss, safeguards_used
from pytest_swarm.analysis.ledger import Ledger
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
    changed = [service for service in services if service.new.tasks]
    used = {each: safeguards_used(each.new.tasks, each.service.transitions, each.stops, operations) for each in changed}
    for service, safeguards in used.items():
        is_restart = safeguards.drained_replicas or safeguards.overruled
        if is_restart and service.name in load.config.budget.downtimes:
            used[service] = Safeguards()
    if not any(used.values()):
        return ()
    inspection = LossInspection(load, services, ledger, reads)
    found = []
    for service, safeguards in used.items():
        if safeguards and (facts := inspection.facts_on_path(service)):
            found.append(hidden_loss(safeguards, facts))
    return tuple(filter(None, found))
