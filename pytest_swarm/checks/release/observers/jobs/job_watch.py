"""Keeps the ledger of a release's jobs up to date."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import math
from collections.abc import Callable, Collection

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs import unended
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import UNIDENTIFIED, Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_consumers import EarlierConsumers
from pytest_swarm.checks.release.observers.jobs.brokers.watch import Brokers
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery, StackTask, Witnesses, deliveries_of
from pytest_swarm.checks.release.observers.jobs.stack_tasks import ReleaseTasks
from pytest_swarm.checks.release.observers.jobs.table_workers import Pause, worker_at
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock
from pytest_swarm.stack.release import Release


class JobWatch:
    """Follows each job of a release from its broker to its fate. `state_at` returns the release's state at a time."""

    def __init__(self, release: Release, brokers: Brokers, state_at: Callable[[float], State]) -> None:
        self.brokers = brokers
        self._tasks = tasks = ReleaseTasks(release)
        self._witnesses = Witnesses(tasks.tasks, tasks.clients, tasks.mentions, state_at)
        self.deliveries: list[Delivery] = []
        self.consumers: dict[str, StackTask] = {}
        """The task of each client that has taken a job, or has tried to."""
        self.table_worker = ""
        """The service that takes the jobs of the tables, if only one can."""
        self._pauses: list[Pause] = []
        self._read_at = 0.0
        self.resumed = 0.0
        """When the control's pause of the workers ended, which has lengthened the jobs before it."""
        self.until = math.inf
        """When the ledger ended. Later jobs belong to experiments."""
        self.at_stops: dict[int, Fate] = {}
        """The fates that the worker stop tests have found, by job number."""

    @property
    def workers(self) -> set[str]:
        """The services that take jobs."""
        return self.broker_workers | ({self.table_worker} if self.table_worker else set())

    @property
    def broker_workers(self) -> set[str]:
        """The services that a broker has seen, which it does even while they wait for a job."""
        return {task.service for task in self.consumers.values()}

    @property
    def first_pause(self) -> float:
        return self._pauses[0].began if self._pauses else math.inf

    def refresh(self) -> list[Delivery]:
        """Read the brokers, the tasks and the workers' logs, and return all deliveries so far."""
        tasks = self._tasks
        with contextlib.suppress(*api_errors()):  # a fault may keep the managers from responding
            tasks.refresh()
        self._read_at = clock.now()
        jobs = self.brokers.jobs()
        consumers = {job.consumer: job.taken for _, job in jobs if job.consumer not in ("", UNIDENTIFIED)}
        consumers |= self.brokers.consumers()
        producers = {job.producer: job.enqueued for _, job in jobs if job.producer}
        tasks.identify(consumers, producers, self.brokers.services)
        self.consumers = {client: task for client in consumers if (task := tasks.clients[client])}
        if any(job.fingerprint for _, job in jobs):
            tasks.read_logs(self.broker_workers)
        jobs = [(broker, self._with_consumer(job)) for broker, job in jobs if job.enqueued < self.until]
        self.deliveries = list(map(self._with_stop, deliveries_of(jobs, self._witnesses)))
        return self.deliveries

    def end(self) -> None:
        """End the ledger, once: a job that ended later would seem to lack the effect that was counted before."""
        if self.until == math.inf:
            self.refresh()
            self.until = clock.now()

    def continued(self) -> JobWatch:
        """Return a watch for a step after the end of the ledger. Both know the same tasks and pauses."""
        later = copy.copy(self)
        later.until = math.inf
        return later

    def overdue(self) -> list[Delivery]:
        """Return the jobs that should have ended by the latest read."""
        return unended.overdue(self.deliveries, self._read_at)

    def doubtful(self) -> list[Delivery]:
        """Return the jobs that are overdue, or may have been lost."""
        return [*self.overdue(), *unended.maybe_lost(self.deliveries, self._read_at)]

    def add_copy(self, service_id: str, name: str) -> None:
        self._tasks.copies[service_id] = name

    def is_consuming(self, task: str) -> bool:
        return any(consumer.id == task for consumer in self.consumers.values())

    def subscribers(self) -> list[EarlierConsumers]:
        return [EarlierConsumers(broker) for broker in self.brokers.pushing.values()]

    def producer_of(self, delivery: Delivery) -> str:
        """Return the service that has enqueued the job, or "" if that is not known."""
        producer = self._tasks.clients.get(delivery.job.producer)
        return producer.service if producer else ""

    def withhold_from(self, services: Collection[str]) -> None:
        """Keep the brokers from giving jobs to the paused tasks of these services."""
        self._pauses.append(Pause(services, clock.now()))
        self.refresh()
        paused = [client for client, task in self.consumers.items() if task.service in services and not task.is_copy]
        self.brokers.withhold_jobs(paused)

    def end_pause(self) -> None:
        """Note that the paused tasks are about to run again."""
        for pause in self._pauses:
            pause.ended = min(pause.ended, clock.now())

    def _with_consumer(self, job: Job) -> Job:
        if job.consumer != UNIDENTIFIED:
            return job
        worker = worker_at(job.taken, self.table_worker, self._tasks.tasks.values(), self._pauses)
        if worker is None:
            return job
        self._tasks.clients[worker.id] = worker
        return job._replace(consumer=worker.id)

    def _with_stop(self, delivery: Delivery) -> Delivery:
        fate = self.at_stops.get(delivery.job.number)
        return dataclasses.replace(delivery, fate=fate) if fate else delivery
