"""Distinguishes workers from servers by what they do."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping

from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.stages.swarm.connections import listens
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, containers_of, is_any_busy
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.callers import gets_requests
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.measure.observers.stack_tasks import short_name, stack_services
from pytest_swarm.stack.members import running_roles
from pytest_swarm.stack.release import Release


def may_have_worker(cluster: Cluster, stack: str, servers: Collection[str]) -> bool:
    """Whether a service of the stack, other than these by their full names, may turn out to be a worker."""
    services = {short_name(service): cluster.service(service["ID"]) for service in stack_services(cluster, stack)}
    applications = applications_among(cluster, services)
    others = [name for name, service in services.items() if service.name not in servers and _runs(service)]
    return any(name in applications or not listens(cluster, services[name]) for name in others)


def applications_among(cluster: Cluster, services: Mapping[str, Service]) -> list[str]:
    """Return the services of a stack that run the project's code. An unused store or tool is no worker."""
    own = cluster.stack_facts[next(iter(services.values())).deployment.stack].own_services
    return dataclasses.replace(running_roles(services), own=own).applications


def _runs(service: Service) -> bool:
    return any(map(is_running, service.tasks()))


class ServiceRoles:
    """The role of each service. A worker is one that nobody calls, whatever ports it has."""

    def __init__(self, cluster: Cluster, release: Release, jobs: JobWatch, entrance: str) -> None:
        self._cluster = cluster
        self._release = release
        self._jobs = jobs
        self._called = {entrance}
        self._applications: Collection[str] = ()
        self.listening: set[str] = set()
        self.workers: set[str] = set()
        """The workers that get no requests, and so can be paused."""

    @property
    def both(self) -> set[str]:
        """The servers that also take jobs."""
        return self._called & self._jobs.workers

    @property
    def unobserved(self) -> set[str]:
        """The workers that no broker has seen."""
        return self.workers - self._jobs.workers

    def update(self) -> None:
        """Add what the latest sweep has shown. Raises the engine's errors."""
        services = self._release.services
        arrived = [name for name in services.keys() - self.listening - self.workers if _runs(services[name])]
        for name in arrived:
            (self.listening if listens(self._cluster, services[name]) else self.workers).add(name)
        if arrived:
            self._applications = applications_among(self._cluster, services)
        # The new version may be the first to call a service, so each sweep checks the others again.
        for name in (self.listening - self._called) & {*self._applications, *self._jobs.workers} & services.keys():
            if gets_requests(self._cluster, services[name]):
                self._called.add(name)
                self.workers.discard(name)
            else:
                self.workers.add(name)

    def is_any_starting(self) -> bool:
        return is_any_busy(self.containers())

    def containers(self) -> list[WorkerContainer]:
        """Return the running containers of the workers."""
        services = self._release.services
        return containers_of(self._cluster, [services[name].id for name in self.workers if name in services])
