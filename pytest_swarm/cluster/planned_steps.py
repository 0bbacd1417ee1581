"""Takes the steps of a plan on a local cluster, through the public API."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.faults.fault import NodeIsDown
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec, image_of, ports_of, update_policy
from pytest_swarm.cluster.services.steps import Steps
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.plans.calls import MethodCall, evaluate, source_code
from pytest_swarm.plans.plan import Moment, UpdatePlan, VersionKind
from pytest_swarm.plans.scripts import SERVICE, SWARM, PlanScript, PlanSubject, script_of
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.values import BadArgument
from pytest_swarm.runtime.waiting import DeadlineExceeded

__tracebackhide__ = is_expected


class Disturbances(Steps):
    """The fixture `disturbances`: the steps of one history of a search. Pass it as `during` to an update or a release.

    The update's own `when`, if it has one, replaces the moment that the seed has chosen.
    """

    def __init__(
        self,
        cluster: Cluster,
        plan: UpdatePlan,
        seed: int,
        *,
        may_fail: bool = False,
        versions: Mapping[VersionKind, Mapping[str, object]] | None = None,
    ) -> None:
        super().__init__(may_fail=may_fail)
        self.seed = seed
        """The seed of this history."""
        self.not_taken: list[str] = []
        """Each step that the service or an earlier step has made impossible, with the reason."""
        self._cluster = cluster
        self._plan = plan
        self._versions = versions or {}
        self._script: PlanScript | None = None
        self._service: Service | None = None
        self._subject: PlanSubject | None = None
        self._when: Moment | None = None

    def _for_update(self, services: Sequence[ServiceAccess], when: Moment | None) -> tuple[Steps, Moment]:
        if not services:
            raise BadArgument("during=disturbances needs a release that updates a service, and this one only adds some")
        service = services[self.seed % len(services)]
        self._service = self._cluster.service(service.id)
        self._subject = self._subject_of(service.inspect()["Spec"])
        self._when = when
        script = self._script = self._script_of(self._plan)
        self.not_taken += [f"{kind}: {service.name} does not allow it" for kind in script.left_out]
        steps: list[Callable[[], object] | float] = []
        for pause, call in script.calls:
            steps += [pause, functools.partial(self._call, call, service)]
        return Steps(*steps, may_fail=script.may_fail), script.moment

    def _script_of(self, plan: UpdatePlan) -> PlanScript:
        """Return the calls of any plan, for the update that these steps have disturbed."""
        assert self._subject is not None
        script = script_of(plan, self._subject, may_fail=self._may_fail)
        return script if self._when is None else dataclasses.replace(script, moment=self._when)

    def _call(self, call: MethodCall, service: ServiceAccess) -> object:
        try:
            return evaluate(call, {SWARM: self._cluster, SERVICE: service})
        except api_errors(NodeIsDown, BadArgument, DeadlineExceeded) as error:
            code = source_code(call, {SWARM: "swarm", SERVICE: service.name})
            self.not_taken.append(f"{code}: {one_line(error)}")
            return None

    def _subject_of(self, spec: Spec) -> PlanSubject:
        cluster = self._cluster
        managers = tuple(cluster.faults.roles.managers)
        moments = moments_of(spec, len(cluster.nodes), has_healthcheck=self._has_healthcheck(spec))
        return PlanSubject(
            managers=managers,
            workers=tuple(node.name for node in cluster.nodes if node.name not in managers),
            is_swarmd=cluster.engine.name != "docker",
            replicas=scalable_replicas(spec),
            # The update of a broken version may end before its first batch does.
            moments=moments & {"starting"} if self._may_fail else moments,
            versions=self._versions,
        )

    def _has_healthcheck(self, spec: Spec) -> bool:
        test = lookup(spec, "TaskTemplate.ContainerSpec.Healthcheck.Test")
        try:
            image = self._cluster.api.inspect_image(image_of(spec))
        except api_errors():  # no task of a missing image is ever starting
            return False
        return (test or lookup(image, "Config.Healthcheck.Test") or ["NONE"]) != ["NONE"]


def scalable_replicas(spec: Mapping[str, Any]) -> int | None:
    """Return the replicas of a service, or None if further ones may lack a node or would share their data."""
    mounts = lookup(spec, "TaskTemplate.ContainerSpec.Mounts") or ()
    has_data = any(mount.get("Type") == "volume" and not mount.get("ReadOnly") for mount in mounts)
    has_host_port = any(mode == "host" for *_, mode in ports_of(spec))
    if has_data or has_host_port or lookup(spec, "TaskTemplate.Placement.MaxReplicas"):
        return None
    replicas: int | None = lookup(spec, "Mode.Replicated.Replicas")
    return replicas


def moments_of(spec: Mapping[str, Any], nodes: int, *, has_healthcheck: bool) -> frozenset[Moment]:
    """Return the moments of an update that last long enough for a poll to see them."""
    policy = update_policy(spec)
    slots = lookup(spec, "Mode.Replicated.Replicas") or nodes
    lasts: dict[Moment, bool] = {
        "starting": has_healthcheck,
        "between-batches": policy.delay_seconds >= 1 and 0 < policy.parallelism < slots,
        "monitoring": policy.failure_action != "continue" and not 0 < policy.monitor_seconds <= 1,
    }
    return frozenset(moment for moment, is_long in lasts.items() if is_long)
