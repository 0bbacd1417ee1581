"""The service and the versions of a plan, in the orchestrator's terms."""

import math

from orchestrator.model.container import ContainerSpec, Mount
from orchestrator.model.service import (
    EndpointSpec,
    FailureAction,
    NetworkReference,
    Placement,
    PortConfig,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    UpdateOrder,
)
from pytest_swarm.plans.plan import PlannedPolicy, UpdatePlan, VersionKind
from tests.fakes.simulated_container import Behaviour

SERVICE, NETWORK = "web", "backend"
READINESS_SECONDS = 10
BEHAVIOURS = {
    VersionKind.HEALTHY: Behaviour(1.0),
    VersionKind.SLOW: Behaviour(7.0),
    VersionKind.LATE: Behaviour(15.0),
    VersionKind.MISSING: Behaviour(math.inf, exists=False),
    VersionKind.NEVER_HEALTHY: Behaviour(6.0, is_healthy=False),
    VersionKind.NEVER_LISTENS: Behaviour(math.inf),
    VersionKind.CRASHES_SOON: Behaviour(1.0, lifetime=3.0),
    VersionKind.CRASHES_LATER: Behaviour(1.0, lifetime=12.0),
}
NEVER_READY = (VersionKind.MISSING, VersionKind.NEVER_HEALTHY, VersionKind.NEVER_LISTENS)
STABLE = (VersionKind.HEALTHY, VersionKind.SLOW, VersionKind.LATE)


def first_spec(plan: UpdatePlan) -> ServiceSpec:
    mounts = (Mount("volume", "/data", "data"),) if plan.has_volume else ()
    return ServiceSpec(
        name=SERVICE,
        task=TaskSpec(
            ContainerSpec(f"{VersionKind.HEALTHY}:1", mounts=mounts),
            placement=Placement(max_replicas=int(plan.one_per_node)),
            networks=(NetworkReference(NETWORK),),
        ),
        labels=(("swarm.readiness-timeout", f"{READINESS_SECONDS}s"),),
        mode=ServiceMode.GLOBAL if plan.replicas is None else ServiceMode.REPLICATED,
        replicas=plan.replicas,
        update=config_of(plan.update),
        rollback=config_of(plan.rollback),
        endpoint=EndpointSpec(ports=(PortConfig(80, 8080),)),
    )


def config_of(policy: PlannedPolicy) -> UpdateConfig:
    return UpdateConfig(
        parallelism=policy.parallelism,
        delay=float(policy.delay),
        failure_action=FailureAction(policy.failure_action),
        monitor=float(policy.monitor),
        max_failure_ratio=float(policy.max_failure_ratio),
        order=UpdateOrder(policy.order),
    )


def version_of(template: TaskSpec) -> str:
    """Such as `slow:2`, or `slow:2+1` after a forced update. The placement is not part of a version."""
    return template.container.image + (f"+{template.force_update}" if template.force_update else "")


def behaviour_of(template: TaskSpec) -> VersionKind:
    return VersionKind(template.container.image.partition(":")[0])
