"""Takes the steps of a plan on a local cluster, through the public API."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.faults.fault import NodeIsDown
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import ApiObject, has_run_once, may_exit
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec, image_of, ports_of, stack_of, update_policy
from pytest_swarm.cluster.services.steps import Steps
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.plans.calls import MethodCall, evaluate, owners_in, source_code
from pytest_swarm.plans.plan import Moment, UpdatePlan, VersionKind
from pytest_swarm.plans.scripts import RESTARTED, SERVICE, SWARM, PlanScript, PlanSubject, script_of
from pytest_swarm.plans.service_choice import ServiceChoice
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
        choice: ServiceChoice | None = None,
        seeks_harm: bool = False,
    ) -> None:
        super().__init__(may_fail=may_fail)
        self.seed = seed
        """The seed of this history."""
        self.not_taken: list[str] = []
        """Each step that the service or an earlier step has made impossible, with the reason."""
        self._cluster = cluster
        self._plan = plan
        self._versions = versions or {}
        self._choice = choice or ServiceChoice()
        self._seeks_harm = seeks_harm
        self._long_running: dict[str, str] = {}  # the stack's services: the Compose name of each full name
        self._disturbed: set[str] = set()  # the Compose names of those that a step has changed or aimed at
        self._script: PlanScript | None = None
        self._service: Service | None = None
        self._subject: PlanSubject | None = None
        self._when: Moment | None = None

    def _for_update(self, services: Sequence[ServiceAccess], when: Moment | None) -> tuple[Steps, Moment]:
        if not services:
            raise BadArgument("during=disturbances needs a release that updates a service, and this one only adds some")
        service = services[self.seed % len(services)]
        self._service = self._cluster.service(service.id)
        self._subject = self._subject_of(service.inspect())
        self._when = when
        script = self._script = self._script_of(self._plan)
        self.not_taken += [f"{kind}: {service.name} does not allow it" for kind in script.left_out]
        steps: list[Callable[[], object] | float] = []
        for pause, call in script.calls:
            steps += [pause, functools.partial(self._call, call, script, service)]
        return Steps(*steps, may_fail=script.may_fail), script.moment

    def _script_of(self, plan: UpdatePlan) -> PlanScript:
        """Return the calls of any plan, for the update that these steps have disturbed."""
        assert self._subject is not None
        script = script_of(plan, self._subject, may_fail=self._may_fail)
        return script if self._when is None else dataclasses.replace(script, moment=self._when)

    def _call(self, call: MethodCall, script: PlanScript, service: ServiceAccess) -> object:
        names = {SERVICE: service.name, RESTARTED: script.restarted}
        aimed_at = {variable: names[variable] for variable in owners_in(call) - {SWARM}}
        try:
            services = {variable: self._cluster.service(name) for variable, name in aimed_at.items()}
            result = evaluate(call, {SWARM: self._cluster, **services})
        except api_errors(NodeIsDown, BadArgument, DeadlineExceeded) as error:
            code = source_code(call, script.names(service.name))
            self.not_taken.append(f"{code}: {one_line(error)}")
            return None
        self._disturbed.update(self._long_running.get(name, name) for name in aimed_at.values())
        return result

    def _subject_of(self, service: ApiObject) -> PlanSubject:
        cluster = self._cluster
        spec = service["Spec"]
        stack = self._stack_of(service)
        long_running = {name: each["Spec"]["Name"] for name, each in stack.items() if self._keeps_running(each)}
        self._long_running = {full_name: name for name, full_name in long_running.items()}
        restarted = self._choice.restarted(self.seed, stack, long_running)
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
            is_protected=_compose_name(spec) in self._choice.protect,
            restarted=long_running.get(restarted, ""),
            seeks_harm=self._seeks_harm,
        )

    def _stack_of(self, service: ApiObject) -> dict[str, ApiObject]:
        """Return the services of this one's stack by their Compose names. Without a stack, it is the only one."""
        stack = stack_of(service["Spec"])
        services = self._cluster.api.services() if stack else [service]
        return {_compose_name(each["Spec"]): each for each in services if stack_of(each["Spec"]) == stack}

    def _keeps_running(self, service: ApiObject) -> bool:
        is_one_shot = any(each.id == service["ID"] and each.is_declared_one_shot for each in self._cluster.services)
        if is_one_shot or lookup(service, "Spec.Mode.Replicated.Replicas") == 0:
            return False
        tasks = self._cluster.api.tasks(filters={"service": service["ID"]}) if may_exit(service) else []
        return not has_run_once(service, tasks)

    def _has_healthcheck(self, spec: Spec) -> bool:
        test = lookup(spec, "TaskTemplate.ContainerSpec.Healthcheck.Test")
        try:
            image = self._cluster.api.inspect_image(image_of(spec))
        except api_errors():  # no task of a missing image is ever starting
            return False
        return (test or lookup(image, "Config.Healthcheck.Test") or ["NONE"]) != ["NONE"]


def _compose_name(spec: Spec) -> str:
    return str(spec["Name"]).removeprefix(f"{stack_of(spec)}_")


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
