"""Finds the brokers of a stack on a local cluster, and watches their queues and jobs."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import BrokerProbe
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import MAX_JOBS, Job
from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_watch import RabbitWatch
from pytest_swarm.checks.release.observers.jobs.brokers.recognition import RABBITMQ, REDIS, broker_among
from pytest_swarm.checks.release.observers.jobs.brokers.redis_watch import KnownKeys, RedisWatch
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, Queues, QueueState, merged
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.cluster.confidential import OutputFilter, secrets_in_spec
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.observers.stack_tasks import stack_services
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.container_access import Container, Unreadable, read_errors
from pytest_swarm.stack.database.schemas import stack_containers

_MAX_THREADS = 6  # docker-py keeps ten connections
_MAX_LENGTH = 200
_GONE = (404, 409)  # the engine's responses for a container that has been removed, or has stopped
_ANY_SERVICE = "the stack"


class _BrokerWatch(Protocol):
    passwords: list[str]
    probe: BrokerProbe

    def start(self) -> None: ...

    def begin_period(self) -> None: ...

    def read(self, *, is_final: bool = False) -> list[tuple[str, QueueState]]:
        """Return the queues of this period. The names are not masked, and may repeat."""


class Brokers:
    """The brokers of a stack, for one release and one thread. A failure only adds to `problems`.

    Jobs are followed from the first period until `close`, and queues within each period.
    """

    def __init__(self, cluster: Cluster, namespace: str, tables: TableWatch | None = None) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._known: dict[str, KnownKeys] = {}
        self._names: dict[tuple[str, str], str] = {}
        self._secrets: set[str] = set()
        self._watches: dict[str, _BrokerWatch] = {}
        self._probes: list[BrokerProbe] = []
        """All probes, including the ones for brokers that have been replaced."""
        self._problems: dict[str, str] = {}
        self.tables = tables or TableWatch(cluster, None)
        """The databases, whose queues count once its search has ended."""
        self.reached_limits = self.tables.reached_limits
        self.pushing: dict[str, Container] = {}
        """The brokers that push jobs to their consumers, and therefore also to a paused worker."""

    @property
    def problems(self) -> dict[str, str]:
        """Why a broker could not be read, by service. The first problem stays: that watch had a gap."""
        for service, problem in self.tables.problems.items():
            self._note(service, problem)
        return self._problems

    @property
    def services(self) -> set[str]:
        """The services that have run a broker."""
        return {probe.container.service for probe in self._probes}

    def begin_period(self) -> None:
        """Watch the brokers' current containers, and forget what has happened to their queues."""
        with self._reading(_ANY_SERVICE):
            containers = stack_containers(self._cluster, self._namespace)
            for service in stack_services(self._cluster, self._namespace):
                self._secrets.update(secrets_in_spec(service["Spec"]))
            with ThreadPoolExecutor(_MAX_THREADS, "queues") as threads:
                list(threads.map(lambda container: self._begin(container, containers), containers))
        self.tables.begin_period()

    def queues(self, *, is_final: bool = False) -> Queues:
        """Return the state since the period began, without the queues of a broker that cannot be read now.

        A sample of RabbitMQ is costly, and may be some seconds old unless it `is_final`.
        """
        states = []
        for service, watch in self._watches.items():
            with self._reading(service):
                for name, state in watch.read(is_final=is_final):
                    states.append((QueueName(service, self._shown(service, name)), state))
        for service, name, state in self.tables.queues():
            states.append((QueueName(service, self._shown(service, name)), state))
        return merged(states)

    def jobs(self) -> list[tuple[str, Job]]:
        """Return every job so far, with the service of its broker. The numbers are unique among all brokers."""
        self._request({})
        jobs = []
        # A restarted broker adds a probe, which must not change the numbers of the tables' jobs.
        of_tables = [(-1 - index, probe) for index, probe in enumerate(self.tables.refreshed())]
        for index, probe in (*enumerate(self._probes), *of_tables):
            service = probe.container.service
            for job in probe.jobs.values():
                shown = job._replace(queue=self._shown(service, job.queue), place=self._shown(service, job.place))
                offset = index * (MAX_JOBS + 1)
                jobs.append((service, shown._replace(number=offset + job.number, origin=offset + job.origin)))
        return jobs

    def consumers(self) -> dict[str, float]:
        """Return when each client first tried to take a job, as of the latest read."""
        return {client: moment for probe in self._probes for client, moment in probe.consumers.items()}

    def flushes(self) -> dict[str, int]:
        """Return how often each Redis server was emptied since its watch began."""
        self._request({})
        return {name: watch.probe.flushes for name, watch in self._watches.items() if isinstance(watch, RedisWatch)}

    def withhold_jobs(self, clients: Sequence[str]) -> None:
        """End the blocking pops of these paused clients, as their timeout would."""
        self._request({"paused": clients})

    def close(self) -> None:
        for probe in self._probes:
            probe.close()
        self.tables.close()

    def _request(self, request: Mapping[str, object]) -> None:
        for service, watch in self._watches.items():
            with self._reading(service):
                if watch.probe.request(request).is_full:
                    self.reached_limits.append(f"{service} has too many jobs; lower the load")
                    self._note(service, "it has too many lists or jobs to follow them all")

    def _begin(self, container: Container, neighbours: Sequence[Container]) -> None:
        service = container.service
        watch = self._watches.get(service)
        if watch is not None and (watch.probe.container.id != container.id or not watch.probe.is_running):
            self._watches.pop(service).probe.abandon()
            if watch.probe.container.id != container.id:
                self._problems[service] = "it has restarted, and the jobs of that time were not seen"
        if service not in self._watches:
            with self._reading(service):
                self._start(container, neighbours)
        if service in self._watches:
            with self._reading(service):
                self._watches[service].begin_period()

    def _start(self, container: Container, neighbours: Sequence[Container]) -> None:
        if (watch := self._watch_of(container, neighbours)) is None:
            return
        self._watches[container.service] = watch
        self._probes.append(watch.probe)
        try:
            watch.start()
        finally:
            self._secrets.update(watch.passwords)

    def _watch_of(self, container: Container, neighbours: Sequence[Container]) -> _BrokerWatch | None:
        broker = broker_among(container.processes())
        if broker is None:
            return None
        node = next(node for node in self._cluster.nodes if node.client.api is container.api)
        if broker.product == RABBITMQ:
            self.pushing[container.service] = container
            return RabbitWatch(container, node)
        if broker.product != REDIS:
            raise Unreadable(f"it runs {broker.product}; only the queues of {REDIS} and {RABBITMQ} are read")
        return RedisWatch(container, broker.title, node, neighbours, self._known.setdefault(container.service, {}))

    @contextlib.contextmanager
    def _reading(self, service: str) -> Iterator[None]:
        try:
            yield
        except read_errors() as error:
            # A release replaces containers all the time, and most of them are not brokers.
            if service in self._watches or getattr(error, "status_code", None) not in _GONE:
                self._note(service, error)

    def _shown(self, service: str, name: str) -> str:
        """Return a queue's name with its secrets masked."""
        # Mask a name only once: a run keeps learning secrets, and two periods must agree on it.
        if name and (service, name) not in self._names:
            self._names[service, name] = name_of(self._mask(service)(name))[:_MAX_LENGTH]
        return self._names.get((service, name), "")

    def _note(self, service: str, problem: Exception | str) -> None:
        if service not in self._problems:
            reason = getattr(problem, "explanation", None) or problem
            self._problems[service] = one_line(self._mask(service)(str(reason) or one_line(problem)))[:_MAX_LENGTH]

    def _mask(self, service: str) -> OutputFilter:
        return OutputFilter({"Name": service}, self._secrets | self._cluster.confidential)
