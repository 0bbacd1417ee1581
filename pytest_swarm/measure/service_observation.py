"""Joins the requests of an ended load with what the observers of its service saw."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.causes.causes import Cause, LossCause, ObservedService
from pytest_swarm.analysis.causes.stalls import migration_stalls
from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.node_failures import unplanned_failures
from pytest_swarm.analysis.phases import Operation, images_in_service, split_into_phases, with_first_served
from pytest_swarm.analysis.reachability import ServiceRoute, route_findings
from pytest_swarm.analysis.user_file.audit import audit_locustfile
from pytest_swarm.analysis.user_file.early_requests import without_early_failures
from pytest_swarm.analysis.user_file.steady_failures import with_steady_failures
from pytest_swarm.analysis.user_file.task_errors import raised_only_after_losses
from pytest_swarm.load.first_responses import diagnose
from pytest_swarm.measure.loss_causes import LossInspection
from pytest_swarm.measure.observers.held_connections import add_disconnects
from pytest_swarm.measure.observers.server_log import first_served
from pytest_swarm.measure.observers.stand_in import audit_stand_in
from pytest_swarm.measure.observers.task_spans import task_spans
from pytest_swarm.measure.recording_file import RECORDING_FILE, save_recording
from pytest_swarm.measure.result import Observation, ServiceInfo
from pytest_swarm.measure.safeguards import hidden_losses
from pytest_swarm.measure.service_downtime import judge_downtime
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.service_observers import ServiceObservers
from pytest_swarm.runtime import clock


@dataclasses.dataclass(frozen=True, kw_only=True)
class EndedLoad:
    """The evidence of a load. Its warm-up lasted from `began` until `warmed_up`."""

    output: LoadOutput
    events: Sequence[ServerEvent]
    route: ServiceRoute
    operations: list[Operation]
    began: float
    warmed_up: float
    sweeps: SweepAudit | None = None
    rows: Sequence[Row] = ()


def observe(
    load: ServiceLoad, observers: ServiceObservers, ended: EndedLoad, replay: ReplayAudit | None
) -> Observation:
    """Only losses, and those that `swarmd` has prevented, make this inspect the containers."""
    workload = load.workload
    operations = ended.operations
    route = ended.route
    if ended.sweeps is not None:
        output = without_early_failures(ended.output, ended.sweeps.early_failures, operations)
        ended = dataclasses.replace(ended, output=output)
    ledger, early_cuts = _ledger_of(load, observers, ended)
    causes: tuple[LossCause, ...] = ()
    diagnosed: Sequence[ObservedService] = ()
    not_saved: list[RunFinding] = []
    if ledger.lost:
        inspection = LossInspection(load, [observers.measured, *observers.others], ledger, ended.output.reads)
        replayed = replay.causes() if replay else {}
        swept = ended.sweeps.causes() if ended.sweeps else {}
        recording = inspection.recording(
            replayed,
            swept,
            has_stale_upstreams=bool(route.has_stale_upstreams),
            has_new_schema=observers.stack.has_new_schema(),
        )
        not_saved = save_recording(recording, load.config.results / RECORDING_FILE, ended.rows)
        causes = inspection.causes(recording)
        diagnosed = recording.services
        has_stale_address = any(found.cause in (Cause.STALE_ADDRESS, Cause.PROXY) for found in causes)
        route = dataclasses.replace(route, has_stale_address=has_stale_address)
    elif ended.rows:
        not_saved = save_recording(None, load.config.results / RECORDING_FILE, ended.rows)
    findings = [*route_findings(ledger, operations, route), *load.findings, *early_cuts, *not_saved]
    stack = load.swarm.stack_facts[load.service.deployment.stack]
    findings += stack.volumes.findings()
    if ledger.lost == ledger.sent > 0:
        failures = [entry.record for entry in ledger.entries]
        reason = load.explain_failure() or diagnose(failures, has_locustfile=workload.locustfile is not None)
        findings.insert(0, Code.ALL_FAILED(reason=reason))
    expected = Expectations(
        minimum_sent=workload.minimum_sent,
        versions=len(images_in_service(operations)),
        output=ended.output,
        minimum_rate=workload.minimum_rate,
        log_problems=observers.logs.problems,
        is_open_ended=workload.is_open_ended,
    )
    deployment = load.service.deployment
    engine = load.swarm.engine.name
    version = load.swarm.docker_version
    title = load.swarm.engine.title_on(version)
    hidden = hidden_losses(load, [observers.measured, *observers.others], ledger, ended.output.reads, operations)
    policy = observers.measured.new.policy
    info = ServiceInfo(engine, deployment.image, deployment.replicas, policy, version, title, hidden, stack.files)
    info = dataclasses.replace(info, cpu_samples=tuple(observers.cpu.samples))
    downtime, judged, causes = judge_downtime(load, [observers.measured, *observers.others], ledger, diagnosed, causes)
    audits = observers.stack.audits(judged, ended.warmed_up, operations, observers.logs)
    findings += migration_stalls(ledger, audits.metrics())
    orchestration = load.swarm.orchestration.since(observers.earlier_orchestration)
    audits = audits.merged(Audits(orchestration=orchestration, sweeps=ended.sweeps, downtime=downtime))
    # The load's first and last request bound the decisions that can have affected it.
    stand_in = audit_stand_in(load.swarm, ledger.phases[0].started, ledger.phases[-1].finished, operations)
    audits = audits.merged(Audits(stand_in=stand_in))
    findings += unplanned_failures(observers.nodes.failures, load.swarm.operations)
    observed = Observation(workload, ledger, operations, expected, findings, causes=causes, service=info, audits=audits)
    spans = task_spans(load.swarm, [observers.measured, *observers.others], operations)
    observed = dataclasses.replace(observed, task_spans=spans, outside_downtime=None if judged is ledger else judged)
    return observed if workload.locustfile is None else _with_users(observed, expected)


def _with_users(observed: Observation, expected: Expectations) -> Observation:
    """Add what the users of a Locust file did."""
    output = expected.output
    audit = audit_locustfile(observed.ledger, output.task_errors)
    # An exception that is a problem, or the consequence of a lost request, needs no warning.
    locations = [task.location for task in audit.failing_tasks]
    if observed.ledger.lost:
        locations += raised_only_after_losses(output.task_errors)
    reported = [f"{location}: " for location in locations]
    errors = tuple(error for error in output.errors if not any(location in error for location in reported))
    settings = observed.settings
    if "users" in settings.left_to_file and output.users >= settings.workers + settings.remote_workers:
        settings = dataclasses.replace(settings, users=output.users)
    return dataclasses.replace(
        observed,
        settings=settings,
        expected=dataclasses.replace(expected, output=dataclasses.replace(output, errors=errors)),
        audits=observed.audits.merged(Audits(locustfile=audit)),
    )


def _ledger_of(load: ServiceLoad, observers: ServiceObservers, ended: EndedLoad) -> tuple[Ledger, Sequence[RunFinding]]:
    records = ended.output.records
    started = min((record.scheduled for record in records), default=clock.now())
    finished = max((record.finished for record in records), default=started)
    phases = split_into_phases(started, finished, with_first_served(ended.operations, first_served(ended.events)))
    led_to = observers.connections.tasks_of(records) if observers.connections is not None else {}
    ledger = balance(records, ended.events, phases, ended.output.requested, led_to, load.workload.rules)
    # The wait for the first response is latency, not downtime, unless a fault was already active.
    untouched_until = min([ended.warmed_up, *(operation.started for operation in ended.operations)])
    ledger = dataclasses.replace(ledger, untouched_until=untouched_until, users_started=ended.output.users_started)
    if load.workload.locustfile is not None:
        ledger = with_steady_failures(ledger)
    return add_disconnects(ledger, observers.held, 0.0, finished)
