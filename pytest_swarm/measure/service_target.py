"""Runs a load: sends its requests, and gathers what the nodes and the service tell of them meanwhile."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.guards import LoadOutput
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.reachability import Arrivals
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.generator import AFTER_SECONDS, LoadGenerator, RecordReader, user_folder
from pytest_swarm.load.launcher import Launcher, files_of, has_local_network, launcher_for
from pytest_swarm.load.node_targets import FILE_NAME, NodeTargets
from pytest_swarm.load.proxy_route import wait_for_route
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.measure.judge import Evidence
from pytest_swarm.observers.connections import ConnectionFollower
from pytest_swarm.observers.proxy_traffic import ArrivalCounter, wait_while_sent_to_ended
from pytest_swarm.observers.server_log import LogCollector
from swarm_loadgen.record import ANSWERED, LOST_CLASSES, UNSENT

_SHORTEST_REST_SECONDS = 1.0
"""After the change, of a load without an end of its own."""
_PERIOD_SECONDS = 0.5
_RECENT_SECONDS = 2.0


def rest_after(operations: Sequence[Operation], changes: Sequence[float], now: float) -> float:
    """For how many seconds a load without an end of its own goes on.

    After an update they count from the last of the `changes` of tasks: the update is over only some seconds after that.
    """
    last = operations[-1] if operations else None
    if last is None or last.name != "update" or now - last.finished > _SHORTEST_REST_SECONDS:
        return AFTER_SECONDS
    return min(max(max(changes, default=now) + AFTER_SECONDS - now, _SHORTEST_REST_SECONDS), AFTER_SECONDS)


class LoadRunner:
    """Runs one load on a service, from `start` to `end`. If `entrance` is another service, that one is asked."""

    def __init__(
        self,
        cluster: Swarm,
        service: Service,
        entrance: Service,
        settings: LoadSettings,
        name: str,
        run_id: str,
        results: Path,
        prepared: Launcher | None,
    ) -> None:
        self._cluster = cluster
        self._service = service
        self._is_proxied = entrance is not service
        self._name = name
        self._wait_for_route = functools.partial(wait_for_route, cluster, service, entrance, settings)
        files = files_of(cluster, name)
        targets = NodeTargets(cluster, entrance, settings.targets, settings.port)
        place = prepared or launcher_for(cluster, name, files, results, user_folder(settings))
        if settings.locustfile is not None and targets.are_followed:
            environment = {**settings.env, "SWARM_TARGETS": f"{place.files}/{FILE_NAME}"}
            settings = dataclasses.replace(settings, env=environment)
        self._traffic = LoadGenerator(
            targets,
            place,
            files,
            settings,
            run_id,
            results,
            is_prepared=prepared is not None,
        )
        self._live = LiveLine(
            self._traffic.reader,
            lambda: service.transitions,
            lambda line: cluster.progress.update(f"{name}: {line}"),
        )
        self._logs = LogCollector(cluster.nodes if has_local_network(cluster) else (), service.id)
        self._arrivals = ArrivalCounter(cluster, service)
        # Behind a proxy, a client's connection leads to that.
        self._connections = (
            None
            if self._is_proxied or not service.published_ports
            else ConnectionFollower(cluster, service, settings.port or service.published_ports[0])
        )
        self._began = 0.0
        self._operations_end: int | None = None
        self._durations = cluster.progress.durations
        self._change = contextlib.ExitStack()
        self._following = contextlib.ExitStack()
        self._stopped: Future[None] | None = None

    @property
    def operations(self) -> list[Operation]:
        """What was done to the cluster during the load, faults that were in force already among it."""
        done = self._cluster.operations[: self._operations_end]
        return [operation for operation in done if operation.finished > self._began]

    def start(self) -> None:
        """Start to send, and wait for the first answers."""
        __tracebackhide__ = True
        self._began = time.time()
        try:
            with self._durations.of(f"{self._name}: the first answers"):
                self._traffic.prepare()
                self._wait_for_route()
                self._follow()
                self._traffic.start()
        except BaseException:
            self._stop(None)
            raise
        self._cluster.progress.clear()
        self._live.start()
        self._change.enter_context(self._durations.of(f"{self._name}: the change"))

    def end(self, failure: type[BaseException] | None) -> tuple[LoadOutput, Evidence] | None:
        """Let the load end, and return what is known of it. After a failure it ends at once, and nobody asks."""
        __tracebackhide__ = True
        self._change.close()
        self._operations_end = len(self._cluster.operations)
        if failure is KeyboardInterrupt:
            self._cluster.progress(f"{self._name} was interrupted: {self._live.look()}")
        account: LoadOutput | None = None
        arrivals: Arrivals | None = None
        clings: bool | None = False
        try:
            if failure is None:
                with self._durations.of(f"{self._name}: requests after it"):
                    account, arrivals, clings = self._finish_traffic()
        finally:
            self._live.stop()
            with self._durations.of(f"{self._name}: the service's log"):
                events = self._stop(account)
        if account is None:
            return None
        led_to = self._connections.tasks_of(account.records) if self._connections is not None else {}
        return account, Evidence(self.operations, events, self._logs.problems, led_to, arrivals, clings)

    def tidy_up(self) -> None:
        """Wait until nothing is left of a load that is over. Raises what kept it from being removed."""
        stopped, self._stopped = self._stopped, None
        if stopped is not None:
            stopped.result()

    def _follow(self) -> None:
        """Begin to note what the nodes and the service tell. Each node is asked several things."""
        # The causes of losses need to know when each task ended.
        self._following.enter_context(self._service.observer.follow())
        with ThreadPoolExecutor(1, self._name) as threads:
            logs = threads.submit(self._logs.start)
            if self._connections is not None:
                self._connections.start()
            logs.result()

    def _stop_following(self) -> None:
        self._following.close()
        if self._connections is not None:
            self._connections.stop()

    def _finish_traffic(self) -> tuple[LoadOutput, Arrivals | None, bool | None]:
        """Let the load end; behind a proxy, see meanwhile what comes to the service, and what goes to ended tasks."""
        if not self._is_proxied:
            changes = [each.time for each in self._service.transitions]
            return self._traffic.finish(rest_after(self._cluster.operations, changes, time.time())), None, False
        self._arrivals.start()
        clings = wait_while_sent_to_ended(self._cluster, self._service, self._traffic)
        account = self._traffic.finish()
        return account, self._arrivals.finish(account.records), clings

    def _stop(self, account: LoadOutput | None) -> list[ServerEvent]:
        """End everything, and return what the service's log says of the load.

        Without an account nobody needs the log, and whoever has pressed Ctrl-C is not kept waiting for it.
        """
        if account is None:
            try:
                self._stop_following()
                return self._logs.finish(None)
            finally:
                self._traffic.stop()
        threads = ThreadPoolExecutor(2, self._name)
        # Locust still writes its own reports. That takes seconds, and the verdict needs none of them.
        self._stopped = threads.submit(self._traffic.stop)
        followed = threads.submit(self._stop_following)
        threads.shutdown(wait=False)
        events = self._logs.finish([each.request_id for each in account.records if each.request_class == ANSWERED])
        followed.result()
        return events


class LiveLine:
    """Shows a line about a load while it runs, on a thread of its own, from `start` to `stop`.

    It says what was sent, answered and lost, how fast, and which task is being replaced.
    """

    def __init__(
        self, reader: RecordReader, transitions: Callable[[], Sequence[Transition]], show: Callable[[str], None]
    ) -> None:
        self._reader = reader
        self._transitions = transitions
        self._show = show
        self._began = time.monotonic()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="live-line", daemon=True)

    def start(self) -> None:
        """Begin to show the line."""
        self._began = time.monotonic()
        self._thread.start()

    def stop(self) -> None:
        """Show it no more; without a start that does nothing."""
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join()

    def look(self) -> str:
        """Return the line as it is now."""
        counts = self._reader.counts()
        sent = counts.total() - counts[UNSENT]
        lost = sum(counts[name] for name in LOST_CLASSES)
        rate = sent / max(time.monotonic() - self._began, 1.0)
        now = time.time()
        slots = {each.slot for each in self._transitions()[-20:] if now - each.time < _RECENT_SECONDS}
        replaced = f", replacing slot {' and '.join(map(str, sorted(slots)))}" if slots else ""
        return f"{sent} sent, {sent - lost} answered, {lost} lost, {rate:.0f} a second{replaced}"

    def _run(self) -> None:
        while not self._stopped.wait(_PERIOD_SECONDS):
            self._show(self.look())
