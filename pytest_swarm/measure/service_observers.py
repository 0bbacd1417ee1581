"""Starts and stops everything that observes a service during a load."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.guards import LoadOutput
from pytest_swarm.cluster.leader import poll_briefly
from pytest_swarm.cluster.services.service_spec import update_policy
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.connections import ConnectionFollower
from pytest_swarm.measure.observers.held_connections import STREAMS, WEBSOCKETS, HeldConnections
from pytest_swarm.measure.observers.machine_load import CpuSampler
from pytest_swarm.measure.observers.node_states import NodeStates
from pytest_swarm.measure.observers.server_log import LogCollector
from pytest_swarm.measure.observers.service_inspection import facts_from_spec, form_of
from pytest_swarm.measure.observers.watched_services import WatchedService, watch_others
from pytest_swarm.measure.saved_logs import read_logs
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.stack_watch import StackWatch
from swarm_loadgen.record import ANSWERED


class ServiceObservers:
    """Keeps the service's state before the load, and what its logs, tasks and connections show until `stop`."""

    def __init__(self, load: ServiceLoad) -> None:
        swarm = self._swarm = load.swarm
        service = self._service = load.service
        self._results = load.config.results
        self._running = contextlib.ExitStack()
        self._polling = self._running.enter_context(contextlib.ExitStack())
        before = service.inspect()
        spec = before["Spec"]
        self.policy = update_policy(spec)
        facts = facts_from_spec(spec, swarm.engine, is_proxied=load.is_proxied)
        self.facts = dataclasses.replace(facts, form=form_of(swarm, spec))
        self.earlier_orchestration = len(swarm.orchestration.records)
        self.held = [HeldConnections(kind, self._results) for kind in (WEBSOCKETS, STREAMS)]
        self.measured = WatchedService(swarm, service, before)
        self.others = watch_others(swarm, service, load.entrance)
        self.logs = LogCollector(swarm.nodes if has_local_network(swarm) else (), service.id)
        self.cpu = CpuSampler()
        self.stack = StackWatch(swarm, service, spec, self.cpu.samples)
        self.nodes = NodeStates(swarm)
        # Behind a proxy, the client's connections end at the proxy.
        ports = [] if load.is_proxied else service.published_ports
        self.connections = ConnectionFollower(swarm, service, load.workload.port or ports[0]) if ports else None

    @property
    def watched(self) -> list[WatchedService]:
        """The measured service, followed by the others."""
        return [self.measured, *self.others]

    @contextlib.contextmanager
    def starting(self) -> Iterator[None]:
        """Start the observers that call every node during the block, and those of the tasks' states after it."""
        # On an existing swarm, a test may inject faults that the plugin does not know of.
        if has_local_network(self._swarm):
            self._running.enter_context(self.nodes.watching())
            poll_briefly(self._swarm.faults, self._swarm.orchestration)  # begins the report's lane
            self._running.enter_context(self.cpu.watching(self._swarm._link))
        with ThreadPoolExecutor(2, "observers") as threads:
            starts = [threads.submit(self.logs.start)]
            if self.connections is not None:
                self._running.callback(self.connections.stop)
                starts.append(threads.submit(self.connections.start))
            yield
        for start in starts:
            start.result()
        self._running.enter_context(self.stack.watching())
        self._polling.enter_context(self._service.observer.follow(self.measured.on_tasks))
        for other in self.others:
            self._running.enter_context(other.service.observer.listen(other.on_tasks))

    def after_users(self) -> None:
        """From now on, no task's state explains a request, and the checks need the CPU time."""
        # A task that fails beside a check's paused worker or copy is not a failure of the release.
        self.stack.after_change()
        self._polling.close()
        self._polling.enter_context(self._service.observer.listen(self.measured.on_tasks))

    def stop(self, output: LoadOutput) -> list[ServerEvent]:
        """Return the events of the service's log."""
        self.stack.after_change()
        answered = [record.request_id for record in output.records if record.request_class == ANSWERED]
        with ThreadPoolExecutor(1, "observers") as threads:
            closing = threads.submit(self._running.close)
            events = self.logs.finish(answered)
            self.archive_logs()
        closing.result()
        return events

    def discard(self) -> None:
        """Stop without waiting for the logs."""
        self._running.close()
        self.logs.finish(None)

    def archive_logs(self) -> None:
        self.stack.keep_streamed(self.logs)
        read_logs(self._swarm, self._service)
