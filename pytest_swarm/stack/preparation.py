"""Prepares the release of a running stack: finds each service's next specification, and changes none of them."""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import time
from collections.abc import Iterable, Mapping, MutableMapping
from typing import cast

from pytest_swarm.analysis.audits.release.release import SameCode, SkippedMigration
from pytest_swarm.cluster.compose.drafts import draft_body, from_draft
from pytest_swarm.cluster.compose.plan import StackPlan, name_in_nodes
from pytest_swarm.cluster.compose.provisioning import StackCluster, provide, run_stack_deploy, share_written_files
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.services.conditions import AT_REST, has_run_once, is_running, parse_timestamp
from pytest_swarm.cluster.services.one_shot import remove_service, with_command
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import (
    Spec,
    constraints_of,
    mounts_of,
    pinned_image_of,
    with_forced_update,
    with_image,
)
from pytest_swarm.cluster.services.update_limits import with_short_drain
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.members import planned_members, running_member
from pytest_swarm.stack.migrations import plan_dormant
from pytest_swarm.stack.project_images import bodies_in_nodes, tag_in_nodes
from pytest_swarm.stack.release import Migration, Release, ServiceChange
from pytest_swarm.stack.release_plan import (
    Member,
    PlannedMigration,
    ReleaseRequest,
    have_one_build,
    main_service,
    new_images,
    plan_release,
    repository_of,
)
from pytest_swarm.stack.same_code import ServiceVersion, same_code

__tracebackhide__ = is_expected
_EXIT_SECONDS = 30.0
_YOUNG_SECONDS = 10.0
_POLL_SECONDS = 0.2


def prepare(
    swarm: Swarm,
    services: MutableMapping[str, Service],
    request: ReleaseRequest,
    plan: StackPlan | None = None,
    next_plan: StackPlan | None = None,
    through: str = "",
) -> Release:
    """Prepare a release of the services, which `plan` has deployed. `next_plan` stands for the request's files.

    The request names images as the nodes know them. Raises BadStack.
    """
    declared = planned_members(plan) if plan else {}
    _let_one_shots_exit(services, request, declared)
    found = {name: service.inspect() for name, service in services.items()}
    running = {name: running_member(found[name], services[name].tasks(), declared.get(name)) for name in found}
    old = {name: details["Spec"] for name, details in found.items()}
    members = dict(running)
    new = {}
    if plan and next_plan:
        specs = _next_specs(swarm, services, old, plan, next_plan)
        # An earlier release may have shortened the drain.
        new = {name: spec for name, spec in specs.items() if old.get(name) not in (spec, with_short_drain(spec))}
        for name, member in planned_members(next_plan).items():
            members[name] = _next_member(member, running.get(name))
    for name, image in new_images(request, members).items():
        new[name] = with_image(new.get(name) or old[name], tag_in_nodes(swarm, image))
    is_restart = bool(request.restart) and not new
    if is_restart:
        new = {name: _restarted(services[name], old[name]) for name in sorted(request.restart)}
    if not new and not request.migrate:
        problem = "the release changes no service: the new compose file describes what is already running"
        raise BadStack(Message(problem + "; name a new image with {use.image}"))
    main = main_service(request, {name: members[name] for name in running}, new, through)
    images = {name: pinned_image_of(spec) for name, spec in new.items()}
    steps = plan_release(running, members, images, request.migrate, request.command_service or main)
    changed = _changed(steps.lasting, old, new, request)
    return Release(
        swarm=swarm,
        services=services,
        main=main,
        changes={name: ServiceChange(services[name], old[name], new[name]) for name in changed},
        added={name: new[name] for name in steps.lasting if name not in old},
        migrations=[_migration(step, old | new, services, request) for step in steps.migrations],
        kept=steps.kept,
        same_code=_same_code(swarm, old, new, request) if plan and swarm.nodes else (),
        skipped_migrations=_skipped_migrations(plan, next_plan, request),
        names=request.names,
        is_restart=is_restart,
        spread=_spread(plan, next_plan),
        left_running=_left_running(running, next_plan),
    )


def _changed(
    names: Iterable[str], old: Mapping[str, Spec], new: Mapping[str, Spec], request: ReleaseRequest
) -> list[str]:
    """A service that already runs its new image would make the whole release look like no change."""
    existing = [name for name in names if name in old]
    has_effect = request.migrate or any(spec != old.get(name) for name, spec in new.items())
    return [name for name in existing if old[name] != new[name]] if has_effect else existing


def _restarted(service: Service, spec: Spec) -> Spec:
    """Return the specification that replaces the tasks. A single one stays on the node that has its data."""
    forced = with_forced_update(spec)
    template = forced["TaskTemplate"]
    has_data = any(not mount.get("ReadOnly") for mount in mounts_of(spec))
    needs_spare_node = service.deployment.publish_mode == "host" and service.deployment.order == "start-first"
    is_single = lookup(spec, "Mode.Replicated.Replicas") == 1 and not needs_spare_node
    if has_data and is_single and not constraints_of(spec) and (node := node_of(service)):
        template["Placement"] = {**(template.get("Placement") or {}), "Constraints": [f"node.id=={node}"]}
    return forced


def _migration(
    step: PlannedMigration, specs: Mapping[str, Spec], services: Mapping[str, Service], request: ReleaseRequest
) -> Migration:
    spec = specs[step.service]
    if not step.command:
        return Migration(step.service, spec, needs=step.needs)
    node = node_of(services[step.service])
    first = with_command(spec, step.command, node, replaces_entrypoint=request.replaces_entrypoint)
    direct = with_command(spec, step.command, node, replaces_entrypoint=True) if request.command_service else None
    return Migration(step.service, first, is_command=True, needs=step.needs, direct_spec=direct)


def _skipped_migrations(
    plan: StackPlan | None, next_plan: StackPlan | None, request: ReleaseRequest
) -> tuple[SkippedMigration, ...]:
    if plan is None:
        return ()
    final = next_plan or plan
    active = final.configuration["services"]
    return plan_dormant(plan.all_services, final.all_services, active, request, can_run=False).skipped


def _spread(plan: StackPlan | None, next_plan: StackPlan | None) -> tuple[str, ...]:
    final = next_plan or plan
    return final.spread if final else ()


def _left_running(running: Mapping[str, Member], next_plan: StackPlan | None) -> tuple[str, ...]:
    """Return the services with running tasks that the next plan lacks."""
    if next_plan is None:
        return ()
    removed = [name for name in running if name not in next_plan.configuration["services"]]
    return tuple(name for name in removed if not running[name].is_one_shot and running[name].replicas != 0)


def _same_code(
    swarm: Swarm, old: Mapping[str, Spec], new: Mapping[str, Spec], request: ReleaseRequest
) -> tuple[SameCode, ...]:
    """Every node of a local cluster has the images of both versions."""

    def version(spec: Spec) -> ServiceVersion:
        mounts = {mount["Target"]: mount.get("Source") for mount in mounts_of(spec)}
        return ServiceVersion(pinned_image_of(spec), with_image(spec, "image"), mounts)

    changes = {name: (version(old[name]), version(spec)) for name, spec in new.items() if name in old}
    # With a git ref, the mounts are part of each version.
    return same_code(swarm.api, STACK_LABELS, changes, with_unchanged=request.names is None)


def _let_one_shots_exit(
    services: Mapping[str, Service], request: ReleaseRequest, declared: Mapping[str, Member]
) -> None:
    """Wait a while for the release's services that may exit: only its exit identifies a one-shot service."""
    began = time.monotonic()
    repositories = {*map(repository_of, [*request.images, *request.updates.values()])}
    updated = [declared[name] for name in request.updates if name in declared]
    for name, service in services.items():
        spec = service.inspect()["Spec"]
        shares_build = name in declared and any(have_one_build(declared[name], member) for member in updated)
        is_affected = bool(request.to) or shares_build or repository_of(pinned_image_of(spec)) in repositories
        if not (is_affected or name in request.restart) or service.published_ports or not node_of(service):
            continue
        condition = lookup(spec, "TaskTemplate.RestartPolicy.Condition")
        waited = time.monotonic() - began
        with contextlib.suppress(DeadlineExceeded):
            if condition == "none":
                service.wait_converged(timeout=max(0.0, _EXIT_SECONDS - waited), ends=AT_REST, to_complete=True)
            elif condition == "on-failure" and name != request.service:
                _wait_while_young(service, _YOUNG_SECONDS - waited)


def _wait_while_young(service: Service, timeout: float) -> None:
    """Wait for the exit of a service that has just started. Raises DeadlineExceeded.

    `restart: "no"` is deployed as on-failure, but workers have that policy too, and must not cost a long wait.
    """

    def has_exited() -> Done[None] | NotYet:
        return Done(None) if has_run_once(service.inspect(), service.tasks()) else NotYet("it runs")

    starts = [parse_timestamp(task["Status"]["Timestamp"]) for task in service.tasks() if is_running(task)]
    if (left := min(timeout, max(starts, default=0.0) + _YOUNG_SECONDS - clock.now())) > 0:
        wait_until(has_exited, what=f"{service.name} to exit", timeout=left, interval=_POLL_SECONDS)


def _next_member(planned: Member, running: Member | None) -> Member:
    has_exited = running is not None and running.is_one_shot and planned.may_exit and planned.replicas != 0
    return dataclasses.replace(planned, is_one_shot=planned.is_one_shot or has_exited)


def _next_specs(
    swarm: Swarm, services: Mapping[str, Service], old: Mapping[str, Spec], plan: StackPlan, next_plan: StackPlan
) -> dict[str, Spec]:
    """Return the specifications of the next plan's services. Its networks, secrets and configs are created too."""
    cluster = cast(StackCluster, swarm)  # only a local cluster has a plan
    # Copying a mount again would overwrite what the services have written there.
    in_use = {mount.get("Source") for spec in old.values() for mount in mounts_of(spec)} | set(map(str, plan.mounts))
    mounts = tuple(mount for mount in next_plan.mounts if str(mount) not in in_use)
    copies = {new: earlier for new, earlier in next_plan.earlier_copies.items() if new in mounts}
    missing = dataclasses.replace(next_plan, mounts=mounts, earlier_copies=copies)
    provide(cluster, missing, _homes(swarm, services, next_plan))
    share_written_files(cluster, missing, plan)
    return drafted_specs(swarm, next_plan, next_plan.configuration["services"], old)


def drafted_specs(swarm: Swarm, plan: StackPlan, names: Iterable[str], old: Mapping[str, Spec]) -> dict[str, Spec]:
    """Return the specifications that `docker stack deploy` gives these services, without deploying them."""
    bodies = bodies_in_nodes(swarm, plan)
    drafts = {name: f"draft-{secrets.token_hex(3)}-{number}" for number, name in enumerate(names)}
    with contextlib.ExitStack() as cleanup:
        for draft in drafts.values():
            cleanup.callback(remove_service, swarm, f"{plan.name}_{draft}")
        manager = cast(StackCluster, swarm)._manager()
        run_stack_deploy(manager, plan, {draft: draft_body(bodies[name]) for name, draft in drafts.items()})
        specs = {name: swarm.api.inspect_service(f"{plan.name}_{draft}")["Spec"] for name, draft in drafts.items()}
    return {name: from_draft(specs[name], draft, name, bodies[name], old.get(name)) for name, draft in drafts.items()}


def _homes(swarm: Swarm, services: Mapping[str, Service], plan: StackPlan) -> dict[str, str]:
    """Return the node of each machine that has one: it has the label, or runs a service that is pinned to it."""
    homes: dict[str, str] = {}
    for name, body in plan.configuration["services"].items():
        constraints = lookup(body, "deploy.placement.constraints") or ()
        labels = [label for label in plan.machines if f"node.labels.{label} == true" in constraints]
        if labels and name in services and (node := node_of(services[name])):
            homes |= dict.fromkeys(labels, node)
    labelled = {label: node["ID"] for node in swarm.api.nodes() for label in node["Spec"].get("Labels") or ()}
    return homes | {label: labelled[label] for label in plan.machines if label in labelled}


def node_of(service: Service) -> str:
    """Return the ID of a node that runs the service, or "" if none does."""
    return next((str(task["NodeID"]) for task in service.tasks() if is_running(task)), "")


def with_new_images(plan: StackPlan, request: ReleaseRequest, old: StackPlan) -> tuple[StackPlan, ReleaseRequest]:
    """Add the request's images to a plan, and return the request with their names in the nodes."""
    images = dict(plan.images)

    def add(image: str) -> str:
        tag = name_in_nodes(image, {**old.images, **images})
        images[tag] = image
        return tag

    updates = {service: add(image) for service, image in request.updates.items()}
    request = dataclasses.replace(request, images=tuple(map(add, request.images)), updates=updates)
    return dataclasses.replace(plan, images=images), request
