"""Checks the names of the budget key `downtime`, and applies it to the watched services of a load."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Collection, Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.causes import ObservedService
from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.checks.downtime.acceptance import accept_downtime
from pytest_swarm.checks.downtime.checked_starts import CheckedStarts
from pytest_swarm.checks.downtime.problems import DowntimeExplainer
from pytest_swarm.checks.downtime.restarts import find_restarts
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.check import Check, EndedLoad
from pytest_swarm.measure.observers.service_inspection import facts_from_spec
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.measure.observers.watched_services import WatchedService
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.service_observers import ServiceObservers
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.messages import nearest_name
from pytest_swarm.runtime.values import short_repr

__tracebackhide__ = is_expected


class DowntimeCheck(Check):
    explainers = (DowntimeExplainer(),)

    _load: ServiceLoad  # set by `during_load`

    def __init__(self) -> None:
        self._starts: dict[WatchedService, CheckedStarts] = {}

    def validate(self, config: MeasureConfig, swarm: Swarm, measured: Sequence[Service]) -> None:
        require_known_services(config.budget, swarm, measured)

    @contextlib.contextmanager
    def during_load(self, load: ServiceLoad, observers: ServiceObservers) -> Iterator[None]:
        self._load = load
        self._starts = {watched: CheckedStarts(load.swarm) for watched in observers.watched}
        with contextlib.ExitStack() as listening:
            for watched, starts in self._starts.items():
                listening.enter_context(watched.service.observer.listen(starts.on_tasks))
            yield

    def after_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        on_path = {facts.full_name for _, facts in ended.diagnosed}
        others = [watched for watched in self._starts if watched.service.name not in on_path]
        services = [*ended.diagnosed, *(_as_declared(self._load, watched) for watched in others)]
        audit, judged, causes = accept_downtime(
            ended.ledger,
            ended.causes,
            find_restarts(ended.ledger, services, ended.causes),
            self._load.config.budget.downtimes,
            starts={task: start for own in self._starts.values() for task, start in dict(own.starts).items()},
            off_path=[watched.name for watched in others] if ended.diagnosed else (),
        )
        outside = None if judged is ended.ledger else judged
        return dataclasses.replace(ended.with_audits(Audits(downtime=audit)), causes=causes, outside_downtime=outside)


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


def _as_declared(load: ServiceLoad, watched: WatchedService) -> ObservedService:
    facts = facts_from_spec(watched.before["Spec"], load.swarm.engine, is_proxied=False)
    return watched.lifetimes, dataclasses.replace(facts, name=watched.name, full_name=watched.service.name)
