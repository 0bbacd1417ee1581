"""Runs the plan of a random scenario on the sample service."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.cluster.images.sample_service import COMMAND, NAME
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.planned_steps import Disturbances
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_options import Healthcheck
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.plans.plan import StepKind, UpdatePlan, VersionKind
from pytest_swarm.runtime.waiting import DeadlineExceeded

LOAD: LoadOptions = {"rate": 20.0, "targets": "all-nodes", "connect_timeout": 2.0, "read_timeout": 8.0}
_HEALTHCHECK = Healthcheck(["CMD", COMMAND, "--check"], interval=2.0, retries=6)
"""Its retries cover the slowest start. Each check starts a process, so a shorter interval overloads two cores."""
_START_SECONDS = 12.0
_SPARE_SECONDS = 60.0
_NETWORK = "backend"


def _behaviour(boot: float, crash: float = 0) -> dict[str, Any]:
    return {"env": {"BOOT_SECONDS": f"{boot:g}", "CRASH_SECONDS": f"{crash:g}"}}


_VERSIONS = {
    VersionKind.HEALTHY: _behaviour(2),
    VersionKind.SLOW: _behaviour(6),
    VersionKind.NEVER_HEALTHY: _behaviour(9999),
    VersionKind.CRASHES_SOON: _behaviour(1, crash=4),
    VersionKind.CRASHES_LATER: _behaviour(1, crash=13),
}


def deploy(cluster: Cluster, plan: UpdatePlan, labels: Mapping[str, str]) -> Service:
    rollback = {f"rollback_{name}": value for name, value in dataclasses.asdict(plan.rollback).items()}
    policy: dict[str, Any] = dataclasses.asdict(plan.update) | rollback
    return cluster.deploy(
        f"{NAME}:1",
        name="web",
        mode="global" if plan.replicas is None else "replicated",
        replicas=plan.replicas or 0,
        command=[COMMAND],
        env={"BLOCK_SECONDS": "0.2", "GRACEFUL": "1"},
        healthcheck=_HEALTHCHECK,
        networks=[cluster.create_network(_NETWORK)],
        labels=labels,
        **policy,
    )


def update(cluster: Cluster, service: Service, plan: UpdatePlan, seed: int) -> tuple[ChangeOutcome, list[str]]:
    """Return how the update ended, and the steps that could not be taken. A broken version may never converge."""
    versions = [plan.version, *(step.version for step in plan.steps if step.kind is StepKind.UPDATE)]
    must_converge = all(version.works for version in versions)
    # Reaching the limit is a finding only if the update must converge, so only that gets spare time.
    timeout = _time_limit(plan, len(cluster.nodes)) + (_SPARE_SECONDS if must_converge else 0)
    steps = Disturbances(cluster, plan, seed, may_fail=not plan.version.works, versions=_VERSIONS)
    try:
        service.update(f"{NAME}:2", during=steps, timeout=timeout, **_VERSIONS[plan.version])
    except (OperationFailed, DeadlineExceeded) as error:
        if must_converge:
            return ChangeOutcome(str(error)), steps.not_taken
    return ChangeOutcome(), steps.not_taken


def _time_limit(plan: UpdatePlan, nodes: int) -> float:
    """Return the time for the slowest policy of the plan to replace every slot, during all of its faults."""
    policies = [plan.update, plan.rollback, *(step.policy for step in plan.steps)]
    batches = [(policy.parallelism and (plan.replicas or nodes) / policy.parallelism) + 1 for policy in policies]
    slowest = max(
        count * (_START_SECONDS + each.delay) + each.monitor for count, each in zip(batches, policies, strict=True)
    )
    return slowest + max((step.seconds for step in plan.steps), default=0)
