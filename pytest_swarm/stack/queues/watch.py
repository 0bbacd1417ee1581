"""Finds the brokers of a stack on a local cluster, and watches their queues."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from pytest_swarm.cluster.confidential import OutputFilter, secrets_in_spec
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.observers.stack_tasks import stack_services
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.container_access import Container, Unreadable, read_errors
from pytest_swarm.stack.database.schemas import stack_containers
from pytest_swarm.stack.queues.rabbitmq_watch import RabbitWatch
from pytest_swarm.stack.queues.recognition import RABBITMQ, REDIS, broker_among
from pytest_swarm.stack.queues.redis_watch import KnownKeys, RedisWatch
from pytest_swarm.stack.queues.states import QueueName, Queues, QueueState, merged

_MAX_THREADS = 6  # docker-py keeps ten connections
_MAX_LENGTH = 200
_GONE = (404, 409)  # the engine's responses for a container that has been removed, or has stopped
_ANY_SERVICE = "the stack"


class _BrokerWatch(Protocol):
    passwords: list[str]
    caveat: str
    """Why `read` may have missed queues, or ""."""

    def start(self) -> None: ...

    def read(self, *, is_final: bool = False) -> list[tuple[str, QueueState]]:
        """The names are not masked, and may repeat."""

    def close(self) -> None: ...


class QueueWatch:
    """One period of observation. It is valid inside the block of `Brokers.watching`, for one thread."""

    def __init__(self, readers: Sequence[Callable[[bool], Queues]]) -> None:
        self._readers = readers

    def queues(self, *, is_final: bool = False) -> Queues:
        """Return the state since the watch began, without the queues of a broker that cannot be read now.

        A sample of RabbitMQ is costly, and may be some seconds old unless it `is_final`.
        """
        return {name: state for read in self._readers for name, state in read(is_final).items()}


class Brokers:
    """The brokers of a stack. Use one instance for all watches of a release: it remembers which keys are queues."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._known: dict[str, KnownKeys] = {}
        self._names: dict[tuple[str, str], QueueName] = {}
        self._secrets: set[str] = set()
        self.problems: dict[str, str] = {}
        """Why a broker could not be read, by service. The first problem stays: that watch had a gap."""
        self.pushing: dict[str, Container] = {}
        """The brokers that deliver jobs unasked, and so also to a paused worker."""

    @contextlib.contextmanager
    def watching(self) -> Iterator[QueueWatch]:
        """Observe the brokers' current containers. The block is entered once the observation has begun."""
        with contextlib.ExitStack() as cleanup:
            watches = self._start_all(cleanup)
            yield QueueWatch([functools.partial(self._read, service, watch) for service, watch in watches.items()])

    def _start_all(self, cleanup: contextlib.ExitStack) -> Mapping[str, _BrokerWatch]:
        try:
            containers = stack_containers(self._cluster, self._namespace)
            for service in stack_services(self._cluster, self._namespace):
                self._secrets.update(secrets_in_spec(service["Spec"]))
        except read_errors() as error:
            self._note(_ANY_SERVICE, error)
            return {}
        with ThreadPoolExecutor(_MAX_THREADS, "queues") as threads:
            watches = list(threads.map(lambda container: self._start(container, containers, cleanup), containers))
        return {container.service: watch for container, watch in zip(containers, watches, strict=True) if watch}

    def _start(
        self, container: Container, neighbours: Sequence[Container], cleanup: contextlib.ExitStack
    ) -> _BrokerWatch | None:
        watch = None
        try:
            if watch := self._watch_of(container, neighbours):
                cleanup.callback(watch.close)
                try:
                    watch.start()
                finally:
                    self._secrets.update(watch.passwords)
        except read_errors() as error:
            # A release replaces containers all the time, and most of them are no brokers.
            if watch or getattr(error, "status_code", None) not in _GONE:
                self._note(container.service, error)
            return None
        return watch

    def _watch_of(self, container: Container, neighbours: Sequence[Container]) -> _BrokerWatch | None:
        broker = broker_among(container.processes())
        if broker is None:
            return None
        if broker.product == RABBITMQ:
            self.pushing[container.service] = container
            return RabbitWatch(container)
        if broker.product != REDIS:
            raise Unreadable(f"it runs {broker.product}; only the queues of {REDIS} and {RABBITMQ} are read")
        node = next(node for node in self._cluster.nodes if node.client.api is container.api)
        return RedisWatch(container, broker.title, node, neighbours, self._known.setdefault(container.service, {}))

    def _read(self, service: str, watch: _BrokerWatch, is_final: bool) -> Queues:
        try:
            states = watch.read(is_final=is_final)
        except read_errors() as error:
            self._note(service, error)
            return {}
        if watch.caveat:
            self._note(service, watch.caveat)
        # A name is masked only once: a run keeps learning secrets, and two watches must agree on it.
        if new := [name for name, _ in states if (service, name) not in self._names]:
            mask = self._mask(service)
            self._names |= {(service, name): QueueName(service, name_of(mask(name))[:_MAX_LENGTH]) for name in new}
        return merged((self._names[service, name], state) for name, state in states)

    def _note(self, service: str, problem: Exception | str) -> None:
        if service not in self.problems:
            reason = getattr(problem, "explanation", None) or problem
            self.problems[service] = one_line(self._mask(service)(str(reason) or one_line(problem)))[:_MAX_LENGTH]

    def _mask(self, service: str) -> OutputFilter:
        return OutputFilter({"Name": service}, self._secrets | self._cluster.confidential)
