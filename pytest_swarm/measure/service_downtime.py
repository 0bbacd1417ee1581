"""Checks the names of the budget key `downtime`, and applies it to the watched services of a load."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Sequence

from pytest_swarm.analysis.audits.accepted_downtime import Acceptance, accept_downtime
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.causes import LossCause, ObservedService
from pytest_swarm.analysis.causes.restarts import find_restarts
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.observers.service_inspection import facts_from_spec
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.measure.observers.watched_services import WatchedService
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.messages import nearest_name
from pytest_swarm.runtime.values import short_repr

__tracebackhide__ = is_expected


def require_known_services(budget: Budget, swarm: Swarm, measured: Collection[Service]) -> None:
    """Raise BadLoad if the budget accepts the downtime of a service that neither runs nor is in a stack's files."""
    if not budget.downtimes:
        return
    known = set()
    for service in (*measured, *swarm.services):
        known.add(name_in_stack(service))
        known.update(swarm.stack_facts[service.deployment.stack].declared_services)
    for name in budget.downtimes:
        if name not in known:
            similar = nearest_name(name, known, min_similarity=0.6)
            advice = f"did you mean {similar}?" if similar else f"use one of {', '.join(sorted(known))}"
            raise BadLoad(f"the budget key downtime names the unknown service {short_repr(name)}: {advice}")


def judge_downtime(
    load: ServiceLoad,
    watched: Sequence[WatchedService],
    ledger: Ledger,
    diagnosed: Sequence[ObservedService],
    causes: Sequence[LossCause],
) -> Acceptance:
    """`diagnosed` are the services on the requests' paths, which are inspected only after losses."""
    on_path = {facts.full_name for _, facts in diagnosed}
    others = [service for service in watched if service.service.name not in on_path]
    restarts = find_restarts(ledger, [*diagnosed, *(_as_declared(load, service) for service in others)], causes)
    return accept_downtime(
        ledger,
        causes,
        restarts,
        load.config.budget.downtimes,
        starts={task: start for service in watched for task, start in dict(service.checked.starts).items()},
        off_path=[service.name for service in others] if diagnosed else (),
    )


def _as_declared(load: ServiceLoad, watched: WatchedService) -> ObservedService:
    facts = facts_from_spec(watched.before["Spec"], load.swarm.engine, is_proxied=False)
    return watched.lifetimes, dataclasses.replace(facts, name=watched.name, full_name=watched.service.name)
