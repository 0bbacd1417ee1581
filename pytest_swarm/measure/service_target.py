"""A service in a swarm as the target of a measurement: its logs, tasks and connections explain the losses."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import secrets
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.causes.causes import Cause, Finding, ServiceFacts, find_causes
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.proxies import recognise, version_of
from pytest_swarm.analysis.causes.stalls import migration_stalls
from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, images_in_service, split_into_phases, with_first_served
from pytest_swarm.analysis.reachability import ServiceRoute, route_findings, saw_change
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.services.conditions import is_updating, was_updating_at
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import update_policy
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.first_responses import diagnose
from pytest_swarm.load.generator import AFTER_SECONDS
from pytest_swarm.load.launcher import Launcher, has_local_network
from pytest_swarm.measure.live_status import LiveStatus
from pytest_swarm.measure.observers.connections import ConnectionFollower
from pytest_swarm.measure.observers.held_connections import STREAMS, WEBSOCKETS, HeldConnections, add_disconnects
from pytest_swarm.measure.observers.proxy_traffic import ArrivalCounter, wait_for_stale_upstreams
from pytest_swarm.measure.observers.proxy_upstreams import finds_tasks
from pytest_swarm.measure.observers.server_log import LogCollector, first_served
from pytest_swarm.measure.observers.service_inspection import add_container_facts, facts_from_spec, form_of, program_of
from pytest_swarm.measure.observers.stale_addresses import find_stale_addresses
from pytest_swarm.measure.observers.stopped_tasks import StoppedTasks
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, ServiceInfo
from pytest_swarm.measure.saved_logs import save_logs
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.stack_watch import SchemaSource, StackWatch
from pytest_swarm.runtime import clock
from swarm_loadgen.record import ANSWERED

_MIN_COOLDOWN_SECONDS = 1.0
_MAX_SERVER_HEADERS = 10


def cooldown_after(operations: Sequence[Operation], task_changes: Sequence[float], now: float) -> float:
    """Return how many seconds a load without a request limit continues after the change.

    An update is reported complete some seconds after its last task change; those seconds are subtracted.
    """
    last = operations[-1] if operations else None
    if last is None or last.name not in ("update", "rollback") or now - last.finished > _MIN_COOLDOWN_SECONDS:
        return AFTER_SECONDS
    return min(max(max(task_changes, default=now) + AFTER_SECONDS - now, _MIN_COOLDOWN_SECONDS), AFTER_SECONDS)


class ServiceTarget:
    """A service that receives requests directly, or `through` a proxy. `prepared` is a pre-started launcher."""

    def __init__(
        self,
        swarm: Swarm,
        service: Service,
        name: str,
        through: Service | None,
        prepared: Launcher | None = None,
        *,
        schemas: SchemaSource | None = None,
    ) -> None:
        self.swarm = swarm
        self.service = service
        self.entrance = through or service
        # Unique, because the service's log also has the requests of earlier loads.
        self.run_id = f"{name}-{secrets.token_hex(6)}"
        self._name = name
        self._prepared = prepared
        self._schemas = schemas
        self._is_proxied = self.entrance is not service
        self._began = self._warmed_up = 0.0
        self._operations_end: int | None = None
        self._during_change = contextlib.ExitStack()
        self._observers = contextlib.ExitStack()
        self._stopping: Future[None] | None = None

    @property
    def operations(self) -> list[Operation]:
        """The operations and faults during the load, including faults that began earlier."""
        return [
            operation for operation in self.swarm.operations[: self._operations_end] if operation.finished > self._began
        ]

    def start(self, workload: LoadSettings, config: MeasureConfig) -> None:
        __tracebackhide__ = True
        swarm = self.swarm
        service = self.service
        self._results = config.results
        self._needs_change = config.expect_change and bool(config.budget.limits)
        self._load = ServiceLoad(
            swarm, service, self.entrance, workload=workload, config=config, run_id=self.run_id, prepared=self._prepared
        )
        self._held = [HeldConnections(kind, config.results) for kind in (WEBSOCKETS, STREAMS)]
        self._status = self._live_status()
        spec = service.inspect()["Spec"]
        self.policy = update_policy(spec)
        facts = facts_from_spec(spec, swarm.engine, is_proxied=self._is_proxied)
        self._facts = dataclasses.replace(facts, form=form_of(swarm, spec))
        self._stopped_tasks = StoppedTasks(swarm)
        self._logs = LogCollector(swarm.nodes if has_local_network(swarm) else (), service.id)
        self.stack = StackWatch(swarm, service, spec, self._schemas)
        # Behind a proxy, the client's connections end at the proxy.
        ports = [] if self._is_proxied else service.published_ports
        self._connections = ConnectionFollower(swarm, service, workload.port or ports[0]) if ports else None
        self._began = clock.now()
        self._earlier_orchestration = swarm.orchestration
        try:
            with self._timed("warm-up"):
                self._load.prepare(has_fault=bool(self.operations))
                self._start_observers()
                self.stack.before_change()
                self._load.start()
                for held, path in zip(self._held, (workload.websocket, workload.stream), strict=True):
                    if path:
                        held.wait(path)
        except BaseException as error:
            self._discard(error)
            raise
        self._warmed_up = clock.now()
        swarm.progress.clear()
        self._status = self._live_status()  # a restart has replaced the generator
        self._status.start()
        self._during_change.enter_context(self._timed("change"))

    def finish(self, change: ChangeOutcome) -> Observation:
        __tracebackhide__ = True
        with self._unless_interrupted():
            return self._finish(change)

    def _finish(self, change: ChangeOutcome) -> Observation:
        __tracebackhide__ = True
        self._end_change()
        try:
            with self._timed("cooldown"):
                output, route = self._cool_down()
        except BaseException as error:
            self._discard(error)
            raise
        unfinished = self._unfinished_updates(output)
        with self._timed("reading logs"):
            events = self._stop(output)
        observed = self._observe(output, events, route, change.audits.replay)
        if unfinished:
            observed = dataclasses.replace(observed, findings_if_passing=unfinished)
        elif self._needs_change and not saw_change(observed.ledger, observed.operations, self._changes_of_all_tasks()):
            observed = dataclasses.replace(observed, findings_if_passing=[Code.NO_CHANGE_DURING_LOAD()])
        return dataclasses.replace(observed, findings=[*observed.findings, *self._save_logs()])

    def abort(self, error: BaseException) -> None:
        self._end_change()
        if isinstance(error, KeyboardInterrupt):
            self.swarm.progress(f"{self._name} was interrupted: {self._status.line()}")
        if not isinstance(error, Exception):
            self._discard(error)
            return
        with self._unless_interrupted():
            self._discard(error)

    def close(self) -> None:
        stopping = self._stopping
        self._stopping = None
        if stopping is not None:
            stopping.result()

    @contextlib.contextmanager
    def _unless_interrupted(self) -> Iterator[None]:
        """Raise InvalidRun if the load was interrupted: the block's result or error may be a mere consequence."""
        __tracebackhide__ = True
        try:
            yield
        except Exception:
            if interruption := self._load.generator.interruption():
                raise interruption from None
            raise
        if interruption := self._load.generator.interruption():
            raise interruption from None

    def _timed(self, step: str) -> contextlib.AbstractContextManager[None]:
        return self.swarm.progress.durations.of(f"{self._name}: {step}")

    def _changes_of_all_tasks(self) -> list[float]:
        """A test may change any of its services, such as the database behind the measured one."""
        return [
            transition.time for service in (self.service, *self.swarm.services) for transition in service.transitions
        ]

    def _live_status(self) -> LiveStatus:
        return LiveStatus(
            self._load.generator.reader,
            lambda: self.service.transitions,
            lambda line: self.swarm.progress.update(f"{self._name}: {line}"),
        )

    def _start_observers(self) -> None:
        self._observers.enter_context(self.stack.watching())
        self._observers.enter_context(self.service.observer.follow(self._stopped_tasks.on_tasks))
        # The log collector and the connection follower each call every node's API, so they start in parallel.
        with ThreadPoolExecutor(1, self._name) as threads:
            logs = threads.submit(self._logs.start)
            if self._connections is not None:
                self._observers.callback(self._connections.stop)
                self._connections.start()
            logs.result()

    def _end_change(self) -> None:
        self._during_change.close()
        self._operations_end = len(self.swarm.operations)

    def _cool_down(self) -> tuple[LoadOutput, ServiceRoute]:
        """Let the load end. Behind a proxy, check meanwhile where the proxy sends the requests."""
        swarm = self.swarm
        service = self.service
        is_local = has_local_network(swarm)
        name = self._facts.name if is_local else service.deployment.name
        if not self._is_proxied:
            task_changes = [transition.time for transition in service.transitions]
            cooldown = cooldown_after(swarm.operations, task_changes, clock.now())
            return self._load.generator.finish(cooldown), ServiceRoute(name)
        arrivals = ArrivalCounter(swarm, service)
        arrivals.start()
        is_stale = wait_for_stale_upstreams(swarm, service, self._load.generator)
        output = self._load.generator.finish()
        return output, ServiceRoute(
            name,
            self.entrance.name,
            arrivals.finish(output.records),
            has_stale_upstreams=is_stale,
            has_locustfile=self._load.workload.locustfile is not None,
            reads_back=self._load.workload.read_back is not None,
        )

    def _lacks_virtual_ip(self) -> bool:
        """Whether the service uses DNS round robin only because this kernel has no IPVS."""
        deployment = self.service.deployment
        if not has_local_network(self.swarm):
            return False
        if self._facts.form is Form.DEPLOY:
            return deployment.lacks_ipvs
        return deployment.endpoint_mode == "dnsrr" and self.swarm.engine.publish_mode() == "host"

    def _unfinished_updates(self, output: LoadOutput) -> list[RunFinding]:
        """Find the updates that outlasted the load, including those that the test did not wait for."""
        ended = max((record.finished for record in output.records), default=math.inf)
        is_awaited = any(not operation.is_fault and operation.finished > ended for operation in self.operations)
        findings = []
        others = [service for service in self.swarm.services if service is not self.service]
        for service in (self.service, *others):
            # The service may be removed, and a fault may keep the managers from responding.
            with contextlib.suppress(*api_errors()):
                state = service.inspect()
                if is_updating(state) or (not is_awaited and was_updating_at(state, ended)):
                    findings.append(Code.STILL_UPDATING(service=service.name))
        return findings

    def _save_logs(self) -> list[RunFinding]:
        with self._timed("saving logs"):
            self.stack.keep_streamed(self._logs)
            return save_logs(self.swarm, self.service, self._results)

    def _discard(self, error: BaseException) -> None:
        """Stop everything without waiting for the request log. After Ctrl-C, no logs are saved either."""
        self._status.stop()
        try:
            self._observers.close()
            self._logs.finish(None)
        finally:
            self._load.generator.stop()
        if not isinstance(error, KeyboardInterrupt):
            for finding in self._save_logs():
                error.add_note(str(finding))

    def _stop(self, output: LoadOutput) -> list[ServerEvent]:
        """Stop everything, and return the events of the service's log."""
        self._status.stop()
        self.stack.after_change()
        threads = ThreadPoolExecutor(2, self._name)
        # Locust takes seconds to write its own reports, and the verdict needs none of them.
        self._stopping = threads.submit(self._load.generator.stop)
        observers = threads.submit(self._observers.close)
        threads.shutdown(wait=False)
        events = self._logs.finish([record.request_id for record in output.records if record.request_class == ANSWERED])
        observers.result()
        return events

    def _observe(
        self, output: LoadOutput, events: Sequence[ServerEvent], route: ServiceRoute, replay: ReplayAudit | None
    ) -> Observation:
        records = output.records
        operations = self.operations
        workload = self._load.workload
        started = min((record.scheduled for record in records), default=clock.now())
        finished = max((record.finished for record in records), default=started)
        phases = split_into_phases(started, finished, with_first_served(operations, first_served(events)))
        led_to = self._connections.tasks_of(records) if self._connections is not None else {}
        ledger = balance(records, events, phases, output.requested, led_to, workload.rules)
        # The wait for the first response is latency, not downtime, unless a fault was already active.
        untouched_until = min([self._warmed_up, *(operation.started for operation in operations)])
        ledger = dataclasses.replace(ledger, untouched_until=untouched_until)
        ledger, early_cuts = add_disconnects(ledger, self._held, 0.0, finished)
        causes: tuple[Finding, ...] = ()
        if ledger.lost:
            facts = self._facts_of_losses(ledger, route)
            causes = find_causes(
                ledger, lifetimes_of(self.service.transitions), facts, replay.causes() if replay else None
            )
            stale = {finding.cause for finding in causes} & {Cause.PROXY, Cause.STALE_ADDRESS}
            lacks_virtual_ip = bool(stale) and not facts.proxy_finds_tasks and self._lacks_virtual_ip()
            route = dataclasses.replace(
                route, has_stale_address=Cause.STALE_ADDRESS in stale, lacks_virtual_ip=lacks_virtual_ip
            )
        findings = [*route_findings(ledger, operations, route), *self._load.findings, *early_cuts]
        if ledger.lost == ledger.sent > 0:
            failures = [entry.record for entry in ledger.entries]
            reason = self._load.explain_failure() or diagnose(failures, has_locustfile=workload.locustfile is not None)
            findings.insert(0, Code.ALL_FAILED(reason=reason))
        expected = Expectations(
            minimum_sent=workload.minimum_sent,
            versions=len(images_in_service(operations)),
            output=output,
            minimum_rate=workload.minimum_rate,
            log_problems=self._logs.problems,
            is_open_ended=workload.is_open_ended,
        )
        deployment = self.service.deployment
        engine = self.swarm.engine.name
        version = self.swarm.docker_version
        title = engine_named(engine).title_on(version)
        info = ServiceInfo(engine, deployment.image, deployment.replicas, self.policy, version, title)
        audits = self.stack.audits(ledger, self._warmed_up, operations, self._logs)
        findings += migration_stalls(ledger, audits.metrics())
        audits = audits.merged(Audits(orchestration=self.swarm.orchestration.since(self._earlier_orchestration)))
        return Observation(workload, ledger, operations, expected, findings, causes=causes, service=info, audits=audits)

    def _facts_of_losses(self, ledger: Ledger, route: ServiceRoute) -> ServiceFacts:
        facts = self._facts
        records = [entry.record for entry in ledger.entries]
        if self._is_proxied:
            servers = list(dict.fromkeys(record.server for record in records if record.server))
            image = self.entrance.deployment.image
            proxy = recognise(image, [program_of(self.swarm, self.entrance), *servers[:_MAX_SERVER_HEADERS]])
            version = version_of(image)
            facts = dataclasses.replace(
                facts, proxy=proxy, proxy_version=version, has_stale_upstreams=bool(route.has_stale_upstreams)
            )
            proxy_finds_tasks = finds_tasks(self.swarm, self.entrance, self.service, facts)
            facts = dataclasses.replace(facts, proxy_finds_tasks=proxy_finds_tasks)
        has_cookies = any(record.shape and record.shape.had_cookies for record in records)
        has_session = has_cookies or "authorization" in map(str.lower, self._load.workload.headers)
        facts = dataclasses.replace(facts, has_session=has_session, stops=self._stopped_tasks.facts())
        # A known proxy has its own rules and advice.
        callers = [self.service, self.entrance] if self._is_proxied and facts.proxy is None else [self.service]
        facts = dataclasses.replace(facts, stale_addresses=find_stale_addresses(self.swarm, callers, self._began))
        return add_container_facts(facts, self.swarm, self.service, self._load.workload.path)
