"""Distinguishes workers from servers by what they do."""

from __future__ import annotations

from collections.abc import Collection

from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.stages.swarm.connections import listens
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, containers_of, is_any_busy
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.callers import gets_requests
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.measure.observers.stack_tasks import stack_services
from pytest_swarm.stack.release import Release


def has_worker(cluster: Cluster, namespace: str, servers: Collection[str]) -> bool:
    """Whether a service of the stack, other than these by their full names, runs without a port."""
    for service in stack_services(cluster, namespace):
        if service["Spec"]["Name"] not in servers:
            task = next(filter(is_running, cluster.api.tasks(filters={"service": service["ID"]})), None)
            if task is not None and not listening_ports(socket_tables(cluster, task)):
                return True
    return False


class ServiceRoles:
    """The role of each service. A worker takes jobs from a broker, or has no port and may take them elsewhere."""

    def __init__(self, cluster: Cluster, release: Release, jobs: JobWatch) -> None:
        self._cluster = cluster
        self._release = release
        self._jobs = jobs
        self._listening: set[str] = set()
        self.workers: set[str] = set()
        """The workers that get no requests, and so can be paused."""
        self.both: set[str] = set()
        """The servers that also take jobs."""

    @property
    def unobserved(self) -> set[str]:
        """The workers that no broker has seen."""
        return self.workers - self._jobs.workers

    def update(self) -> None:
        """Add what the latest sweep has shown. Raises the engine's errors."""
        for name, service in self._release.services.items():
            if name in self.both or name in self.workers:
                continue
            if name not in self._listening:
                if not any(map(is_running, service.tasks())):
                    continue
                (self._listening if listens(self._cluster, service) else self.workers).add(name)
            if name in self._listening and name in self._jobs.workers:
                (self.both if gets_requests(self._cluster, service) else self.workers).add(name)

    def is_any_starting(self) -> bool:
        return is_any_busy(self.containers())

    def containers(self) -> list[WorkerContainer]:
        """Return the running containers of the workers."""
        services = self._release.services
        return containers_of(self._cluster, [services[name].id for name in self.workers if name in services])
