"""Joins the requests of an ended load with what the observers of its service saw."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.causes.drain_timeouts import drain_timeouts
from pytest_swarm.analysis.causes.stalls import migration_stalls
from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.missed_moments import missed_moments
from pytest_swarm.analysis.node_failures import unplanned_failures
from pytest_swarm.analysis.phases import Operation, images_in_service, split_into_phases, with_first_served
from pytest_swarm.analysis.reachability import ServiceRoute, route_findings
from pytest_swarm.cluster.logs.swarm_logs import daemon_crashes
from pytest_swarm.cluster.orchestration_log import audit_of
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.load.first_responses import diagnose
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.check import Check, EndedLoad
from pytest_swarm.measure.loss_causes import LossInspection
from pytest_swarm.measure.observers.held_connections import add_disconnects
from pytest_swarm.measure.observers.server_log import first_served
from pytest_swarm.measure.observers.stand_in import audit_stand_in
from pytest_swarm.measure.observers.task_spans import task_spans
from pytest_swarm.measure.recording_file import RECORDING_FILE, save_input
from pytest_swarm.measure.result import Observation, ServiceInfo
from pytest_swarm.measure.safeguards import hidden_losses
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.service_observers import ServiceObservers
from pytest_swarm.runtime import clock


@dataclasses.dataclass(frozen=True, kw_only=True)
class CollectedLoad:
    """What the target has collected of a load, whose warm-up ended at `warmed_up`."""

    output: LoadOutput
    events: Sequence[ServerEvent]
    route: ServiceRoute
    operations: list[Operation]
    warmed_up: float
    audits: Audits
    """The audits of the change."""


def observe(
    load: ServiceLoad, observers: ServiceObservers, collected: CollectedLoad, checks: Sequence[Check]
) -> Observation:
    """Build the ledger, diagnose its losses, and add the evidence of the observers and the checks."""
    workload = load.workload
    operations = collected.operations
    ledger_of = functools.partial(_ledger_of, load, observers, collected)
    ended = EndedLoad(
        output=collected.output,
        ledger=ledger_of(collected.output),
        ledger_of=ledger_of,
        operations=operations,
        audits=collected.audits,
    )
    for check in checks:
        ended = check.before_diagnosis(ended)
    finished = max((record.finished for record in ended.output.records), default=clock.now())
    ledger, early_cuts = add_disconnects(ended.ledger, observers.held, 0.0, finished)
    ended, not_saved = _diagnose(load, observers, dataclasses.replace(ended, ledger=ledger), collected.route)
    has_stale_address = any(found.cause in (Cause.STALE_ADDRESS, Cause.PROXY) for found in ended.causes)
    route = dataclasses.replace(collected.route, has_stale_address=has_stale_address)
    for check in checks:
        ended = check.after_diagnosis(ended)

    findings = [*route_findings(ledger, operations, route), *load.findings, *early_cuts, *not_saved]
    findings += missed_moments(operations)
    for each in observers.watched:
        labels = each.before["Spec"].get("Labels") or {}
        findings += drain_timeouts(each.name, each.lifetimes, labels, ended.causes, collected.warmed_up)
    updated = [other for other in observers.others if len(images_in_service(operations, other.service.name)) > 1]
    findings += [Code.OTHER_SERVICE_CHANGED(service=other.name) for other in updated]
    findings += load.swarm.stack_facts[load.service.deployment.stack].volumes.findings()
    if ledger.lost == ledger.sent > 0:
        failures = [entry.record for entry in ledger.entries]
        reason = load.explain_failure() or diagnose(failures, has_locustfile=workload.locustfile is not None)
        findings.insert(0, Code.ALL_FAILED(reason=reason))
    expected = Expectations(
        minimum_sent=workload.minimum_sent,
        versions=len(images_in_service(operations, load.service.name)),
        output=ended.output,
        minimum_rate=workload.minimum_rate,
        log_problems=observers.logs.problems,
        is_open_ended=workload.is_open_ended,
    )
    service = _service_info(load, observers, ended)
    judged = ended.outside_downtime or ledger
    audits = ended.audits.merged(observers.stack.audits(judged, collected.warmed_up, operations, observers.logs))
    findings += migration_stalls(ledger, audits.metrics(), cpu_samples=observers.cpu.samples)
    fault_starts = [operation.started for operation in operations if operation.is_fault]
    if has_local_network(load.swarm):
        load.swarm._wait_for_election(load.config.budget)
    records = load.swarm.orchestration.take(observers.earlier_orchestration, fault_starts)
    orchestration = audit_of(records, operations, load.swarm.services) if records else None
    # The load's first and last request bound the decisions that can have affected it.
    stand_in = audit_stand_in(load.swarm, ledger.phases[0].started, ledger.phases[-1].finished, operations)
    findings += unplanned_failures(observers.nodes.failures, load.swarm.operations)
    deployed = min(parse_timestamp(each.before["CreatedAt"]) for each in observers.watched)
    findings += daemon_crashes(load.swarm, deployed)
    return Observation(
        _with_actual_users(workload, ended.output),
        ledger,
        operations,
        expected,
        findings,
        causes=ended.causes,
        service=service,
        audits=audits.merged(Audits(orchestration=orchestration, stand_in=stand_in)),
        task_spans=task_spans(load.swarm, observers.watched, operations),
        lanes=load.swarm.orchestration.lanes(records, fault_starts),
        outside_downtime=ended.outside_downtime,
        expected_losses=ended.expected_losses,
        losses_of_policies=ended.losses_of_policies,
    )


def _diagnose(
    load: ServiceLoad, observers: ServiceObservers, ended: EndedLoad, route: ServiceRoute
) -> tuple[EndedLoad, list[RunFinding]]:
    """Find the causes of the losses, and begin the run's recording. The findings say if that has failed."""
    file = load.config.results / RECORDING_FILE
    if not ended.ledger.lost:
        return ended, save_input(None, file, ended.rows) if ended.rows else []
    inspection = LossInspection(load, observers.watched, ended.ledger, ended.output.reads)
    recording = inspection.recording(
        ended.replayed,
        has_stale_upstreams=bool(route.has_stale_upstreams),
        has_new_schema=ended.has_new_schema,
    )
    not_saved = save_input(recording, file, ended.rows)
    return dataclasses.replace(ended, causes=inspection.causes(recording), diagnosed=recording.services), not_saved


def _service_info(load: ServiceLoad, observers: ServiceObservers, ended: EndedLoad) -> ServiceInfo:
    swarm = load.swarm
    deployment = load.service.deployment
    return ServiceInfo(
        swarm.engine.name,
        deployment.image,
        deployment.replicas,
        observers.measured.new.policy,
        docker_version=swarm.docker_version,
        engine_title=swarm.engine.title_on(swarm.docker_version),
        hidden_losses=hidden_losses(load, observers.watched, ended.ledger, ended.output.reads, ended.operations),
        stack_files=swarm.stack_facts[deployment.stack].files,
        cpu_samples=tuple(observers.cpu.samples),
    )


def _with_actual_users(workload: LoadSettings, output: LoadOutput) -> LoadSettings:
    """Return the settings with the number of users that a Locust file has chosen itself."""
    is_chosen_by_file = workload.locustfile is not None and "users" in workload.left_to_file
    if is_chosen_by_file and output.users >= workload.workers + workload.remote_workers:
        return dataclasses.replace(workload, users=output.users)
    return workload


def _ledger_of(load: ServiceLoad, observers: ServiceObservers, collected: CollectedLoad, output: LoadOutput) -> Ledger:
    records = output.records
    events = collected.events
    started = min((record.scheduled for record in records), default=clock.now())
    finished = max((record.finished for record in records), default=started)
    phases = split_into_phases(started, finished, with_first_served(collected.operations, first_served(events)))
    led_to = observers.connections.tasks_of(records) if observers.connections is not None else {}
    ledger = balance(records, events, phases, output.requested, led_to, load.workload.rules)
    # The wait for the first response is latency, not downtime, unless a fault was already active.
    untouched_until = min([collected.warmed_up, *(operation.started for operation in collected.operations)])
    return dataclasses.replace(ledger, untouched_until=untouched_until, users_started=output.users_started)
