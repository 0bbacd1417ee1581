"""Follows the services that a request may pass, so that a loss can be traced to any of them."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.task_lifetimes import TaskLifetime, lifetimes_of
from pytest_swarm.cluster.logs.log_lines import parse_lines
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.observers.new_tasks import NewTasks
from pytest_swarm.measure.observers.stopped_tasks import StoppedTasks
from pytest_swarm.measure.observers.unobserved import Unobserved
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.nested import lookup


class WatchedService:
    """`before` is the service's JSON at the start of the load. The properties are for after its end."""

    def __init__(self, swarm: Swarm, service: Service, before: ApiObject) -> None:
        self._swarm = swarm
        self.service = service
        self.before = before
        self.unobserved = Unobserved()
        self.tasks = StoppedTasks(swarm, self.unobserved)
        self.new = NewTasks(service.inspect, before)
        stack = stack_of(before["Spec"])
        self.name = service.name.removeprefix(f"{stack}_")

    def on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        """Follow the service's observer."""
        self.tasks.on_tasks(tasks)
        self.new.on_tasks(tasks)

    @functools.cached_property
    def after(self) -> ApiObject:
        with contextlib.suppress(*engine_errors()):  # it was removed, or a fault keeps the managers from responding
            return self.service.inspect()
        return self.before

    @property
    def was_rolled_back(self) -> bool:
        status = self.after.get("UpdateStatus") or {}
        return status != self.before.get("UpdateStatus") and str(status.get("State")).startswith("rollback")

    @property
    def spec(self) -> Mapping[str, Any]:
        """The specification that the change applied: a fix must not repeat what that already has."""
        applied = self.after.get("PreviousSpec") if self.was_rolled_back else None
        spec = dict(applied or self.after["Spec"])
        # A test may scale the service to zero after its update.
        return spec if lookup(spec, "Mode.Replicated.Replicas") != 0 else {**spec, "Mode": self.before["Spec"]["Mode"]}

    @functools.cached_property
    def running(self) -> Sequence[ApiObject]:
        return self.tasks.running()

    @functools.cached_property
    def stops(self) -> Mapping[str, TaskFacts]:
        return self.tasks.facts()

    @functools.cached_property
    def lifetimes(self) -> Sequence[TaskLifetime]:
        return lifetimes_of(self.service.transitions)

    @functools.cached_property
    def log(self) -> Sequence[LogLine]:
        return self._swarm.log_archive.lines_of(self.service.name)

    def task_logs(self) -> Mapping[str, Sequence[LogLine]]:
        """Return the unmasked lines of each task, by its id."""
        archived = {log.source.path: log.lines for log in self._swarm.log_archive.logs()}
        return {task.task: parse_lines(archived.get(f"tasks/{task.task}", ())) for task in self.lifetimes}

    @functools.cached_property
    def names(self) -> frozenset[str]:
        networks = lookup(self.spec, "TaskTemplate.Networks") or ()
        aliases = [alias for network in networks for alias in network.get("Aliases") or ()]
        return frozenset({self.name, self.service.name, *aliases})

    @functools.cached_property
    def virtual_ips(self) -> frozenset[str]:
        listed = lookup(self.after, "Endpoint.VirtualIPs") or ()
        return frozenset(ip["Addr"].partition("/")[0] for ip in listed if ip.get("Addr"))

    @property
    def earlier_destinations(self) -> Mapping[str, float]:
        return dict(self.tasks.destinations)

    def owned_since(self, upstream: str, moment: float) -> float | None:
        """Return when the service last got this name or address before the moment; None if it did not."""
        if upstream.removeprefix("tasks.") in self.names or upstream in self.virtual_ips:
            return moment
        owners = {key for key, task in self.stops.items() if upstream in task.addresses}
        starts = [task.since - task.near for task in self.lifetimes if task.task in owners]
        return max((start for start in starts if start <= moment), default=None)


def watch_others(swarm: Swarm, measured: Service, entrance: Service) -> list[WatchedService]:
    """Return the entrance and the test's other lasting services."""
    others = {service.id: service for service in (entrance, *swarm.services) if service.id != measured.id}
    watched = []
    for service in others.values():
        if service is entrance or not service.is_declared_one_shot:
            with contextlib.suppress(*engine_errors()):  # another client has removed it
                watched.append(WatchedService(swarm, service, service.inspect()))
    return watched


def owner_of(upstream: str, moment: float, services: Sequence[WatchedService]) -> WatchedService | None:
    """A new task of one service may get the address that a stopped task of another had."""
    owners = {service: since for service in services if (since := service.owned_since(upstream, moment)) is not None}
    return max(owners, key=owners.__getitem__, default=None)
