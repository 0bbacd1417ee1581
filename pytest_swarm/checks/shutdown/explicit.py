"""Tests the shutdown of the version that a service runs, for `Service.check_shutdown`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.checks.shutdown.tasks import CheckedVersion
from pytest_swarm.checks.shutdown.traffic import CandidateRequests, traffic_of_keywords
from pytest_swarm.checks.shutdown.trial import ShutdownTrial
from pytest_swarm.cluster.services.conditions import AT_REST, is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import ShutdownNotTested, Swarm
from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import Port

__tracebackhide__ = is_expected


def check_service(swarm: Swarm, service: Service, keywords: Mapping[str, Any]) -> ShutdownAudit:
    """Return the result once the stopped tasks are replaced. Raises BadLoad and ShutdownNotTested."""
    port = read("port", keywords.get("port"), Port | None) or next(iter(service.published_ports), 80)
    traffic = traffic_of_keywords(keywords, service.deployment.publish, f"{swarm.nodes[0].address}:{port}")
    return _check_running_version(swarm, service, traffic)


def _check_running_version(swarm: Swarm, service: Service, traffic: CandidateRequests) -> ShutdownAudit:
    spec = service.inspect()["Spec"]
    running = next(filter(is_running, service.tasks()), None)
    if running is None:
        raise ShutdownNotTested(f"the shutdown of {service.name} was not tested: it has no running task")
    restart = spec["TaskTemplate"].get("RestartPolicy") or {}
    is_replaced = restart.get("Condition", "any") == "any" and not restart.get("MaxAttempts")
    subject = CheckedVersion(service, {**spec, "TaskTemplate": running["Spec"]}, may_stop_tasks=is_replaced)
    check = ShutdownTrial(swarm, subject, traffic)
    audit = check.run()
    if check.stopper.stopped_tasks:
        service.wait_converged(superseded=check.stopper.stopped_tasks, ends=AT_REST)
    if audit.not_tested:
        raise ShutdownNotTested(audit.headline, remedy=audit.remedy)
    return audit
