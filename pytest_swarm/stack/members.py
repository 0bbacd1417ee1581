"""Describes the services of a compose file, or of a running stack, for planning a release."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import StackPlan, is_one_shot
from pytest_swarm.cluster.services.conditions import ApiObject, has_run_once, may_exit
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import pinned_image_of
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.stack.release_plan import Member
from pytest_swarm.stack.roles import Roles, roles_of


def planned_members(plan: StackPlan) -> dict[str, Member]:
    """Return the services of a plan. One that exits without being declared as one-shot shows only when it runs."""
    return {
        name: member_of(body, name in plan.one_shots, plan.depends_on.get(name, ()), plan.builds.get(body["image"]))
        for name, body in plan.configuration["services"].items()
    }


def declared_members(merged: Merged, images: Mapping[str, str]) -> dict[str, Member]:
    return {
        name: member_of(
            {**body, "image": images[name]}, is_one_shot(body, name in merged.awaited), merged.depends_on[name]
        )
        for name, body in merged.configuration["services"].items()
    }


def member_of(body: Mapping[str, Any], is_one_shot: bool, depends_on: Iterable[str], build: object = None) -> Member:
    """Describe a service in the format of `docker stack deploy`."""
    declared = lookup(body, "deploy.replicas")
    replicas = 1 if declared is None else declared
    return Member(
        image=body["image"],
        is_one_shot=is_one_shot,
        may_exit=lookup(body, "deploy.restart_policy.condition") in ("none", "on-failure"),
        publishes=bool(body.get("ports")),
        has_healthcheck=bool(lookup(body, "healthcheck.test")),
        replicas=None if lookup(body, "deploy.mode") == "global" else int(replicas),
        depends_on=tuple(depends_on),
        build=build,
    )


def has_overlap(body: Mapping[str, Any]) -> bool:
    """Whether old and new tasks of a service run at once during its update."""
    has_several_tasks = lookup(body, "deploy.mode") == "global" or int(lookup(body, "deploy.replicas") or 1) > 1
    return has_several_tasks or lookup(body, "deploy.update_config.order") == "start-first"


def running_roles(services: Mapping[str, Service]) -> Roles:
    """Describe a stack without its Compose file, as on an existing swarm."""
    members = {name: running_member(service.inspect(), service.tasks()) for name, service in services.items()}
    bodies = {
        name: {
            "image": members[name].image,
            "ports": [{"target": port} for port in service.deployment.publish.values()],
        }
        for name, service in services.items()
    }
    return roles_of(members, bodies, {}, ())


def running_member(service: ApiObject, tasks: Sequence[ApiObject], planned: Member | None = None) -> Member:
    """Describe a deployed service. Only its compose file knows its dependencies."""
    spec = service["Spec"]
    replicated = spec["Mode"].get("Replicated")
    return Member(
        image=pinned_image_of(spec),
        is_one_shot=has_run_once(service, tasks) or (planned is not None and planned.is_one_shot),
        may_exit=may_exit(service),
        publishes=bool(lookup(spec, "EndpointSpec.Ports")),
        has_healthcheck=(lookup(spec, "TaskTemplate.ContainerSpec.Healthcheck.Test") or ["NONE"]) != ["NONE"],
        replicas=None if replicated is None else int(replicated.get("Replicas", 1)),
        depends_on=planned.depends_on if planned else (),
        build=planned.build if planned else None,
    )
