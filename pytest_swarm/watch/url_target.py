"""A URL as the target of a measurement. It needs neither Docker nor a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import secrets
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.load.generator import InvalidRun, LoadFailed, LoadGenerator
from pytest_swarm.load.host_target import HostTarget
from pytest_swarm.load.launcher import ProcessLauncher
from pytest_swarm.load.locust_report import mark_report
from pytest_swarm.measure.observers.held_connections import STREAMS, WEBSOCKETS, HeldConnections, add_disconnects
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation
from pytest_swarm.measure.results_folder import clear_results
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.signals import handling_signals
from pytest_swarm.watch import preconditions, rate_selection, undo
from pytest_swarm.watch.container_events import ContainerEvents
from pytest_swarm.watch.url_findings import deploy_evidence, earlier_losses, until_next_request
from pytest_swarm.watch.url_workload import WatchOptions, address_of, fixed_rate, main_requests
from swarm_loadgen.config import FIRST_VISIT_FILE, HELD_CLIENTS, UrlClients
from swarm_loadgen.record import ClientRecord

KEEP_ALIVE_EVERY = 4
"""Every fourth request uses a keep-alive connection. The others open new ones, which a closed port refuses."""
_FIRST_VISIT_SECONDS = 15.0
_POLL_SECONDS = 0.05
_MEASURE_SECONDS = 2.0
_RECOVERY_SECONDS = 1.0
_STABILITY_TRIES = 6


class UrlTarget:
    """Sends requests from this machine. The deploy lasts from the end of `start` until `end_deploy`."""

    def __init__(self, options: WatchOptions, console: Console) -> None:
        self.options = options
        self.counted_until = math.inf
        """Only requests that were scheduled between `_since` and this time count in the verdict."""
        self._console = console
        self._since = self._began = 0.0
        self._finished: float | None = None
        self._is_stopping = False
        self._monitor: undo.BudgetMonitor | None = None
        self._monitored = 0
        self._unmarked: Sequence[Operation] = ()  # for Locust's report, which exists only after `close`
        self._resources = contextlib.ExitStack()

    @property
    def deploy(self) -> Operation:
        """The deploy so far."""
        return Operation.of(OperationKind.UPDATE, self._began, self._finished or time.time())

    def start(self, workload: LoadSettings, config: MeasureConfig) -> None:
        """Start the load, and measure the service before the deploy. Raises InvalidRun, LoadFailed or NoSuchHost."""
        __tracebackhide__ = True
        self._config = config
        self._fixed_rate = fixed_rate(workload, self.options)
        try:
            self._start_at_final_path(workload)
            self._measure_baseline()
        except BaseException:
            self.close()
            raise
        self.generator.reader.count_from_sending()
        closed = threading.Event()
        self._resources.callback(closed.set)
        threading.Thread(target=self.generator.reader.follow, args=(closed,), name="records", daemon=True).start()
        self._began = time.time()

    def end_deploy(self) -> None:
        self._finished = self._finished or time.time()

    def stop_sending(self) -> None:
        """Stop sending now, so that `finish` adds no cooldown. For a change that has run its own cooldown."""
        self._is_stopping = True
        self.generator.stop_sending()

    def finish(self, change: ChangeOutcome) -> Observation:
        __tracebackhide__ = True
        self.end_deploy()
        self._monitor = None  # In a long run, the report needs its memory.
        if change.test_error:
            self.generator.drain()
        elif not self._is_stopping:
            self.generator.finish(self.options.after)
        elif self.workload.read_back and self.generator.has_output and not change.was_interrupted:
            self._read_writes()
        output = self.generator.output() if self.generator.has_output else self.generator.partial_output()
        undone = None
        if ran := change.undo:
            undone = Operation.of(OperationKind.UNDO, ran.started, ran.finished, has_failed=bool(ran.failure))
        observed = self._observe(output, self._containers.stop(), undone)
        self._unmarked = observed.operations
        return observed

    def abort(self, error: BaseException) -> None:
        self.close()

    def close(self) -> None:
        self._resources.close()
        if operations := self._unmarked:
            self._unmarked = ()
            mark_report(self._config.results, operations)

    def broken_now(self) -> list[Verdict]:
        """Return the limits that are exceeded whatever happens next. Requests after `counted_until` count, too."""
        if self._monitor is None:
            self._monitor = undo.BudgetMonitor(self._config.budget, self._began, self.workload.rules)
        new = self.generator.reader.records(self._monitored)
        deploy = self.deploy
        self._monitored += len(new)
        self._monitor.add([record for record in new if record.scheduled >= self._since])
        remaining = self._rate * max(deploy.finished + self.options.after - time.time(), 0.0)
        return self._monitor.broken(deploy, self.generator.measured_until(), int(remaining))

    def broken_in_the_end(self) -> list[Verdict]:
        """Return the limits that the verdict would report as broken."""
        if not undo.needs_verdict(self._config.budget):
            return []
        ledger = self._observe(self.generator.partial_output()).ledger
        return undo.broken_in_the_end(self._config.budget, ledger, self._began)

    def _read_writes(self) -> None:
        """Wait for the last reads. A signal ends the wait, and the verdict is still printed."""
        signals: list[object] = []
        self._console.progress("reading the writes back")
        with handling_signals(signals.append):
            self.generator.read_writes(lambda: bool(signals))
        self._console.progress.clear()

    def _start_at_final_path(self, workload: LoadSettings) -> None:
        """Start the load, and follow one redirect within the same origin, as browsers do."""
        self._launch(workload)
        if workload.routes:
            return
        location = preconditions.redirect_target(self._pages(), self.workload)
        if location and (path := preconditions.path_at(workload, location)):
            self._console.note(f"note: following the redirect from {workload.shown_path} to {path}")
            self.close()
            clear_results(self._config.results)
            self._launch(dataclasses.replace(workload, path=path))
            location = preconditions.redirect_target(self._pages(), self.workload)
        if location == address_of(workload):
            raise InvalidRun(Message("{url} redirects to itself: use {use.cookies:True}, or another URL", url=location))
        if location:
            raise InvalidRun(Message(preconditions.REDIRECTS, url=address_of(workload), location=location))

    def _launch(self, workload: LoadSettings) -> None:
        results = self._config.results
        destination = workload.destination
        assert destination is not None
        files = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="swarm-watch-")))
        self._rate_file = files / "rate"
        self._set_rate(self._fixed_rate or rate_selection.FIRST_RATE)
        self.workload = dataclasses.replace(workload, rate=self._rate)
        host = HostTarget(destination.host, destination.port)
        clients = UrlClients(str(self._rate_file), KEEP_ALIVE_EVERY)
        launcher = ProcessLauncher(files / "load", results, None)
        run_id = f"watch-{secrets.token_hex(6)}"
        self.generator = LoadGenerator(
            host, launcher, files / "load", self.workload, run_id, results, url_clients=clients
        )
        self._resources.callback(self.generator.stop)
        self._containers = ContainerEvents(files / "containers.jsonl", host.address, destination.port)
        self._resources.callback(self._containers.stop)
        self._websockets = HeldConnections(WEBSOCKETS, results)
        self._streams = HeldConnections(STREAMS, results)
        self._console.progress("waiting for the first responses")
        self.generator.start()

    def _measure_baseline(self) -> None:
        if self.workload.websocket:
            self._websockets.wait(self.workload.websocket)
        if self._streams.exist:
            self._hold_streams()
        elif self._fixed_rate is None:
            self._select_rate()
        else:
            time.sleep(_MEASURE_SECONDS)
        self._require_stability()
        self._wait_for_first_visit()
        self._containers.start()
        if failure := self.generator.failure():
            raise LoadFailed(failure)
        self._console.progress.clear()

    def _wait_for_first_visit(self) -> None:
        """An asset that is first requested after the deploy has begun would blame the deploy for a broken link."""
        deadline = time.monotonic() + _FIRST_VISIT_SECONDS
        while (self._config.results / FIRST_VISIT_FILE).exists() and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)

    def _hold_streams(self) -> None:
        """The URL is an endless stream: keep some connections open, and probe it with new ones at a low rate."""
        path = self.workload.shown_path
        # The first request ran alone, and does not count.
        self._since = time.time()
        self._streams.wait(path)
        self._set_rate(self._fixed_rate or rate_selection.STREAM_RATE)
        probes = f"{self._rate:g} requests per second check that it opens"
        self._console.note(f"note: {path} is an endless stream: {HELD_CLIENTS} clients read it, and {probes}")
        time.sleep(_MEASURE_SECONDS)

    def _select_rate(self) -> None:
        """Try the rate that the first latencies allow, and lower it if the service does not sustain it."""
        slow = self._pages()
        tried_since = time.time()
        self._set_rate(rate_selection.rate_for(slow))
        time.sleep(_MEASURE_SECONDS)
        if self._rate <= rate_selection.FIRST_RATE:
            return
        rate, reason = rate_selection.settle_rate(self._rate, slow, self._pages(tried_since))
        if reason:
            self._console.note(f"note: {reason}: sending {rate:.0f} per second, which may miss short outages")
            self._set_rate(rate)
            time.sleep(_RECOVERY_SECONDS)
            # Discard the requests at the excessive rate: their losses say nothing about the deploy.
            self._since = time.time()
            time.sleep(_MEASURE_SECONDS)
        closed = threading.Event()
        self._resources.callback(closed.set)
        threading.Thread(target=self._slow_down_later, args=(closed,), name="slowdown", daemon=True).start()

    def _slow_down_later(self, closed: threading.Event) -> None:
        """Return to the first rate when the run has become long."""
        # `generator.failure` reports a full disk and unreadable records.
        with contextlib.suppress(OSError, ValueError):
            while (left := rate_selection.MOST_REQUESTS - self.generator.reader.counts().total()) > 0:
                if closed.wait(left / self._rate):
                    return
            self._set_rate(rate_selection.FIRST_RATE)

    def _require_stability(self) -> None:
        """Raise InvalidRun if requests already fail, so that no deploy is wasted on a meaningless measurement."""
        for _ in range(_STABILITY_TRIES):
            if (stable := preconditions.stable_since(self._pages())) is not None:
                self._since = max(self._since, stable)
                return
            # The service may still be starting.
            began = time.time()
            time.sleep(_MEASURE_SECONDS)
            if preconditions.loses_many(self._pages(began)):
                break
        raise InvalidRun(preconditions.describe_instability(self._pages(), self._since))

    def _set_rate(self, rate: float) -> None:
        self._rate = rate
        write_atomically(self._rate_file, str(rate))

    def _pages(self, since: float = 0.0) -> list[ClientRecord]:
        return main_requests(
            [record for record in self.generator.reader.records() if record.scheduled >= since], self.workload
        )

    def _observe(
        self, output: LoadOutput, replaced: Sequence[Replacement] = (), undone: Operation | None = None
    ) -> Observation:
        records = [record for record in output.records if self._since <= record.scheduled < self.counted_until]
        deploy = dataclasses.replace(self.deploy, replacements=tuple(replaced))
        operations = [until_next_request(operation, records) for operation in (deploy, undone) if operation]
        began = deploy.started
        started = min((record.scheduled for record in records), default=began)
        ended = max((record.finished for record in records), default=operations[0].finished)
        requested = output.requested - (len(output.records) - len(records))
        phases = split_into_phases(started, ended, operations)
        ledger = balance(records, [], phases, requested, rules=self.workload.rules, strict_versions=False)
        findings = list(earlier_losses(ledger, began))
        ledger = dataclasses.replace(ledger, untouched_until=began)
        ledger, early_cuts = add_disconnects(ledger, (self._websockets, self._streams), self._since, ended)
        findings += early_cuts
        pages = main_requests(records, self.workload)
        return Observation(
            dataclasses.replace(self.workload, rate=self._rate),
            ledger,
            operations,
            Expectations(minimum_sent=1, versions=0, output=output, is_open_ended=True),
            findings,
            findings_if_passing=list(deploy_evidence(ledger, pages, operations[0])),
            address=address_of(self.workload),
        )
